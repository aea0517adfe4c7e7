"""The semantic checks of a topology, with one module for each topic, such as addresses or links."""
