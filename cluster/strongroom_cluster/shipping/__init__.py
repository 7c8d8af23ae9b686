"""Log shipping to another site: which records are shipped, timelines, and the encryption of messages. No I/O."""
