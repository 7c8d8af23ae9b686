"""Converters of ACL policies, which must not grant more in the target than they do here."""
