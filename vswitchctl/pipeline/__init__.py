"""The OpenFlow tables and registers, and the encoder and decoder for flows. See `PIPELINE.md`."""
