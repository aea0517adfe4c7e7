"""The data types that several packages of vswitchctl share."""
