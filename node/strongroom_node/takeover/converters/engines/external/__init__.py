"""Converters of the engines that manage accounts in external systems."""
