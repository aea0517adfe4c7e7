"""A bounded queue in which one busy sender can neither delay nor displace the items of other senders."""

from collections import OrderedDict, deque
from collections.abc import Hashable


class FairQueue[Item]:
    """Holds one FIFO queue per sender, and at most `size` items in total. It is not thread-safe."""

    def __init__(self, size: int) -> None:
        self._size = size
        self._length = 0
        self._queues = OrderedDict[Hashable, deque[Item]]()

    def __len__(self) -> int:
        return self._length

    def put(self, sender: Hashable, item: Item) -> Item | None:
        """Add an item to the queue of `sender`.

        If the total size limit is exceeded, remove and return the oldest item of the longest queue.
        """
        self._queues.setdefault(sender, deque()).append(item)
        self._length += 1
        if self._length <= self._size:
            return None
        return self._take_from(max(self._queues, key=lambda name: len(self._queues[name])))

    def take(self) -> Item:
        """Remove and return the next item, serving the senders in turn. The queue must not be empty."""
        sender = next(iter(self._queues))
        self._queues.move_to_end(sender)
        return self._take_from(sender)

    def _take_from(self, sender: Hashable) -> Item:
        item = self._queues[sender].popleft()
        self._length -= 1
        if not self._queues[sender]:
            del self._queues[sender]
        return item
