"""ACL and password policies: parsing, storage and authorization decisions."""
