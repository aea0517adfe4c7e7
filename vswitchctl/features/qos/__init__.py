"""Quality of service (QoS): rate limits, guaranteed rates, storm control and DSCP marks."""
