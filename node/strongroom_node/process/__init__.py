"""What the server and the agent share as long-running processes: the PID file and systemd notifications."""
