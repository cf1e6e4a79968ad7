"""The file of a backup, the parts that hosts contribute to it, and the identity of the brokers' data."""
