"""Remote control of workers: authorisation, replies, revokes, scheduled tasks and pings."""
