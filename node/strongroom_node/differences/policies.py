"""Differences in how policies are parsed and what they decide."""
