"""Seals: their interface, Shamir's secret sharing, and the collection of key shares."""
