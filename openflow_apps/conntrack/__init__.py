"""The flows that track, transfer and recover connections."""
