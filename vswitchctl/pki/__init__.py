"""Manage the certificate authority (CA), host certificates, private keys and API tokens."""
