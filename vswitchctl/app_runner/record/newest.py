"""A dictionary of a limited size."""


class Newest[K, V](dict[K, V]):
    """Keeps the keys that were put last. Another thread may take a `copy`, which is atomic."""

    def __init__(self, size: int) -> None:
        super().__init__()
        self._size = size

    def put(self, key: K, value: V) -> None:
        self.pop(key, None)
        self[key] = value
        if len(self) > self._size:
            del self[next(iter(self))]
