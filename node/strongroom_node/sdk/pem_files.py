"""Diagnosis of certificate and key files for extensions. The implementation is shared with the client."""

from strongroom_client.transports.pem_files import CERTIFICATE, KEY, diagnose_pem, diagnose_pem_file

__all__ = ["CERTIFICATE", "KEY", "diagnose_pem", "diagnose_pem_file", "fault_in", "fault_of"]

fault_in = diagnose_pem
fault_of = diagnose_pem_file
