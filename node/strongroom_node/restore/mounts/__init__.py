"""The decisions in the records of each type of mount. A module is imported only if a mount has its type."""
