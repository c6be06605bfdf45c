"""What each transaction consumed and wrote."""
