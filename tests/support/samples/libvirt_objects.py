"""Objects that give fixed replies in place of libvirt's objects."""

from typing import Any

HERE = "/var/lib/libvirt/images"


class Answers:
    """Of libvirt's objects, by the names of their methods."""

    def __init__(self, **answers: Any) -> None:
        self._answers = answers

    def __getattr__(self, name: str) -> Any:
        return lambda *_: self._answers[name]


def domain(devices: str = "", system: str = "<os/>", **answers: Any) -> Answers:
    pool = Answers(XMLDesc="<pool type='dir'/>", storageVolLookupByName=Answers(path=f"{HERE}/a"))
    told = {
        "name": "db",
        "UUIDString": "u-1",
        "snapshotNum": 0,
        "listAllCheckpoints": [],
        "isActive": False,
        "hasManagedSaveImage": False,
        "connect": Answers(storagePoolLookupByName=pool),
        "XMLDesc": f"<domain>{system}<devices>{devices}</devices></domain>",
    }
    return Answers(**told | answers)
