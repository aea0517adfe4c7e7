"""The flows and meters of rate limits, DSCP marking and storm control."""
