"""The logic of `operator backup`: a schedule's settings, and the assessment of its backups."""
