"""Checks that the samples' dependencies name packages and features that the working tree has."""

import os
import tomllib
from pathlib import Path

from pages import BLOCK, pages_of
from release import Failure

# The helpers of Starlings' own tests, which are not published. Users do not copy the tests that need them.
PRIVATE_PACKAGE = "starlings-tests"


def check_manifests(release, root, packages):
    by_folder = {Path(package["manifest_path"]).parent: package for package in packages}
    complaints = []

    for page in pages_of(release):
        for block in BLOCK.finditer(page.read_text()):
            if block["language"] == "toml":
                # The reader's project is beside a clone that is called `starlings`.
                manifest = block["code"].replace('"../starlings', '".')
                complaints += [f"{page.relative_to(release)}: {text}" for text in missing(manifest, root, by_folder)]

    for file in sorted(release.glob("examples/*/Cargo.toml")):
        name = file.relative_to(release)
        complaints += [f"{name}: {text}" for text in missing(file.read_text(), root / name.parent, by_folder)]

    if complaints:
        raise Failure("\n".join(complaints))


def missing(text, folder, by_folder):
    """Describes each package and feature that a manifest in `folder` would not find."""
    manifest = tomllib.loads(text)
    dependencies = [*manifest.get("dependencies", {}).items(), *manifest.get("dev-dependencies", {}).items()]
    for key, dependency in dependencies:
        if isinstance(dependency, str) or "path" not in dependency or key == PRIVATE_PACKAGE:
            continue

        name = dependency.get("package", key)
        package = by_folder.get(Path(os.path.normpath(folder / dependency["path"])))
        if not package or package["name"] != name:
            yield f"there is no package {name} at {dependency['path']}"
            continue

        for feature in dependency.get("features", []):
            if feature not in package["features"]:
                yield f"{name} has no feature {feature}"
