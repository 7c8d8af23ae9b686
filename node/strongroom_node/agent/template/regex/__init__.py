"""Regular expressions with Go's (RE2) syntax, whose matching time is linear in the text.

Python's `re` has another syntax, can take exponential time, and cannot be interrupted, so a template must not reach it.
"""
