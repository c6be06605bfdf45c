"""What every room shares: errors, the verdict, the version, and safe text."""
