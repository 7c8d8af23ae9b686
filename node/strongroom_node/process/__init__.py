"""The setup of a long-running process: hardening, interpreter tuning, the PID file and systemd notifications."""
