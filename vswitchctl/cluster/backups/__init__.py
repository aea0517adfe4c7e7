"""Back up the database, by hand and daily."""
