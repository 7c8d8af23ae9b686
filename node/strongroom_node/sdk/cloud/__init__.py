"""Clients for the REST APIs of Azure and GCP. `rest.py` has the rules that both clouds share."""
