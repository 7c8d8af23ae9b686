"""Two intermediate CAs of one root, for tests that trust only one of them."""

import ssl

import trustme

ROOT = trustme.CA()
TRUSTED, SIBLING = ROOT.create_child_ca(), ROOT.create_child_ca()
TRUSTED_PEM = TRUSTED.cert_pem.bytes().decode()


def issue_with_root(ca: trustme.CA, name: str = "127.0.0.1") -> trustme.LeafCert:
    """Issue a certificate whose holder presents the whole chain, including the root."""
    leaf = ca.issue_cert(name)
    chain = [ca.cert_pem.bytes(), ROOT.cert_pem.bytes()]
    return trustme.LeafCert(leaf.private_key_pem.bytes(), leaf.cert_chain_pems[0].bytes(), chain)


def is_server_trusted(context: ssl.SSLContext, certificate: trustme.LeafCert) -> bool:
    """Return whether a client's context accepts a server at 127.0.0.1, in a handshake in memory."""
    server_context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    certificate.configure_cert(server_context)
    to_client, to_server = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = context.wrap_bio(to_client, to_server, server_hostname="127.0.0.1")
    server = server_context.wrap_bio(to_server, to_client, server_side=True)
    while True:
        for peer in (client, server):
            try:
                peer.do_handshake()
            except ssl.SSLWantReadError:
                continue
            except ssl.SSLCertVerificationError:
                return False
            return True
