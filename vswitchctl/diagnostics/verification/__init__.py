"""Compute which endpoints should reach each other, and verify the result with traces and real packets."""
