"""Computes how far each file was read. A missing record is evidence only inside that range."""
