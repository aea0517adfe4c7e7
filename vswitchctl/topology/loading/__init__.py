"""Turn the parsed data of a file into the model, and report each error with its line."""
