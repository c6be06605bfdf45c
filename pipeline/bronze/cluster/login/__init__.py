"""Turns the settings of a Java client into a TLS context and SASL credentials."""
