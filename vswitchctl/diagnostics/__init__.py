"""The engines that inspect a running network. Features supply the logic that is specific to them."""
