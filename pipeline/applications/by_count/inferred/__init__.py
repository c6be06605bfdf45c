"""The rules that need no declaration. Most of them cannot prove a fault."""
