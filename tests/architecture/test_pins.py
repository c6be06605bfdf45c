"""The pinned packages can be installed on Debian 12's Python. If one cannot, pip searches for a very long time."""

from importlib.metadata import distributions

from packaging.specifiers import SpecifierSet

from pipeline.model.installation import ROOT


def test_each_pinned_package_supports_python_3_11_2():
    for pin in (ROOT / "constraints.txt").read_text().split():
        for package in distributions(name=pin.partition("==")[0]):
            assert "3.11.2" in SpecifierSet(package.metadata.get("Requires-Python", "")), pin
