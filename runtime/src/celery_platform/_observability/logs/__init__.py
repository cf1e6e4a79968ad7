"""The logging of workers and beat: records with task context and masked secrets, their formats and their destinations."""
