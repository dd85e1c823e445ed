"""The Python examples in VikDB's own README and manual."""

import re

import pytest
from support import REPOSITORY


@pytest.mark.parametrize(("page", "output"), [("README.md", "hello"), ("docs/applications.md", "")])
def test_the_examples_of_a_page_run_in_order(vikdb_cluster, program, page, output):
    text = (REPOSITORY / page).read_text(encoding="utf-8")
    source = "\n".join(re.findall(r"```python\n(.*?)```", text, re.DOTALL))
    assert "vikdb.Client(" in source
    for port, endpoint in zip((8080, 8082, 8084), vikdb_cluster.endpoints, strict=True):
        source = source.replace(f"http://localhost:{port}", endpoint)
    assert program(source).finish() == output
