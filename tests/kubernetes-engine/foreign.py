"""Objects that someone else creates under the name of one of Tenure's."""

from typing import Any

from fixture import kubernetes


class ForeignObject:
    def __init__(self, collection: str, manifest: Any) -> None:
        """Creates an object with the name and contents of a manifest, but without its labels."""
        name = manifest["metadata"]["name"]
        self.path = f"{collection}/{name}"
        self.uid = kubernetes().call("POST", collection, manifest | {"metadata": {"name": name}})["metadata"]["uid"]

    def exists(self) -> bool:
        status, current = kubernetes().request("GET", self.path)
        return status == 200 and current["metadata"]["uid"] == self.uid
