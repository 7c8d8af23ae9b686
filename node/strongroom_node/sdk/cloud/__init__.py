"""Clients for the APIs of AWS, Azure and GCP. `rest.py` has the rules that Azure and GCP share."""
