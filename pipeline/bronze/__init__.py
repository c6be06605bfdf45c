"""From the input to the bronze tables: finds or fetches the logs, decodes them, and says how far they were read."""
