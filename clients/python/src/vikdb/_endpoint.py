"""The address of a node or a load balancer."""

import re
from dataclasses import dataclass
from urllib.parse import urlsplit

from ._arguments import Json
from ._files import trim

_DEFAULT_PORTS = {"http": 80, "https": 443}


@dataclass(frozen=True)
class Endpoint:
    scheme: str
    host: str
    port: int

    @classmethod
    def parse(cls, url: str, default_scheme: str = "http") -> "Endpoint":
        if not isinstance(url, str):
            raise TypeError(f'an endpoint must be a str such as "http://host:8080", not {type(url).__name__}')
        if "@" in url:
            raise ValueError("an endpoint must not contain a user name or password: pass token= instead")
        pattern = r"(?:(https?)://)?([a-z0-9._-]+|\[[0-9a-f:.]+\])(?::([0-9]{1,5}))?/?"
        if match := re.fullmatch(pattern, trim(url).lower()):
            scheme, host, digits = match.groups()
            port = int(digits) if digits else _DEFAULT_PORTS.get(scheme, 0)
            if 0 < port < 65536:
                return cls(scheme or default_scheme, host.strip("[]"), port)
        # Text of any other shape may be a secret in the wrong place.
        name = f" {url!r}" if re.fullmatch(r"[a-z]+://[\w.:/\[\]-]*", url) else ""
        raise ValueError(f"invalid endpoint{name}: write http://host:port or https://host:port")

    @classmethod
    def of_redirect(cls, location: str) -> "Endpoint | None":
        try:
            parts = urlsplit(location)
            return cls.parse(f"{parts.scheme}://{parts.netloc}")
        except ValueError:
            return None

    @property
    def authority(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    @property
    def host_field(self) -> str:
        """Without the scheme's default port, with which a proxy's rules for the host would not match."""
        return self.authority.removesuffix(f":{_DEFAULT_PORTS[self.scheme]}")

    @property
    def is_loopback(self) -> bool:
        return re.fullmatch(r"localhost|::1|127[0-9.]+", self.host) is not None

    def leads_to_one_node(self, status: Json) -> bool:
        """Whether this response to /cluster/status shows that no load balancer could choose another node."""
        members = status.get("members", [])
        if status.get("replication") is False or len(members) == 1:
            return True
        urls = [Endpoint.of_redirect(member.get("api_url") or "") for member in members]
        at_this_port = [url for url in urls if url and url.port == self.port]
        return sum(url.host == self.host or url.is_loopback and self.is_loopback for url in at_this_port) == 1

    def __str__(self) -> str:
        return f"{self.scheme}://{self.authority}"
