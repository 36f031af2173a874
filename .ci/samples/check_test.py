"""Tests of the parts of check.py that decide what may differ, and what is skipped."""

import subprocess
import tempfile
import unittest
from pathlib import Path

from manifests import missing
from pages import write_samples
from programs import sources_of
from release import Failure, apply_edits, unpack, upgrade_steps

CHANGELOG = """## 2.0.0
### Upgrading from 1.1.0
- **`a` is renamed.** Write `b`.
### Changed
- **Faster.**
## 1.1.0
### Upgrading from 1.0.0
- **Earlier.**
"""

EDIT = {"step": "`a` is renamed.", "files": ["main.rs"], "old": "a()", "new": "b()"}


class Samples(unittest.TestCase):
    def tree(self, files):
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name, text in files.items():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_text(text)
        return folder

    def edited(self, text, edit):
        folder = self.tree({"main.rs": text})
        apply_edits([edit], upgrade_steps(CHANGELOG, "1.1.0"), folder)
        return (folder / "main.rs").read_text()

    def test_an_edit_replaces_every_occurrence(self):
        self.assertEqual(self.edited("a(); a();", EDIT), "b(); b();")

    def test_an_edit_must_name_a_step_from_the_last_release(self):
        for step in ["Faster.", "Earlier.", "Unknown."]:
            with self.assertRaisesRegex(Failure, "names the step"):
                self.edited("a();", EDIT | {"step": step})

    def test_an_edit_must_apply(self):
        with self.assertRaisesRegex(Failure, "does not apply"):
            self.edited("c();", EDIT)

    def test_only_an_identical_sample_is_skipped(self):
        release = self.tree({"README.md": "```rust\na();\n```\nText\n```rust\nb();\n```\n```sh\nc\n```\n"})
        folder = self.tree({})
        self.assertEqual(write_samples(release, {"```rust\na();\n```", "```rust,no_run\nb();\n```"}, folder), 1)
        self.assertEqual((folder / "README.md").read_text(), "\n\n\n\n```rust\nb();\n```\n")

    def test_a_program_differs_if_one_of_its_modules_does(self):
        def sources(files):
            return sources_of("examples/x", self.tree(files))

        files = {"examples/x/main.rs": "mod m;", "examples/x/m.rs": "a"}
        self.assertEqual(sources(files), sources(files | {"examples/x/README.md": "Text"}))
        self.assertNotEqual(sources(files), sources(files | {"examples/x/m.rs": "b"}))
        self.assertNotEqual(sources(files), sources({}))

    def test_a_dependency_must_name_a_package_and_its_features(self):
        packages = {Path("/a"): {"name": "a", "features": {"tls": []}}}
        manifest = '[dependencies]\na = { path = "a", features = ["tls", "gone"] }\nb = { path = "a" }\nc = "1"'
        self.assertEqual(list(missing(manifest, Path("/"), packages)), ["a has no feature gone", "there is no package b at a"])

    def test_a_shallow_clone_is_told_how_to_get_the_history(self):
        folder = self.tree({})
        commit = "git -C whole -c user.name=a -c user.email=a@localhost -c commit.gpgsign=false commit -q --allow-empty -m"
        script = f"git init -q whole && {commit} 1 && {commit} 2 && git clone -q --depth 1 file://$PWD/whole shallow"
        subprocess.run(script, shell=True, cwd=folder, check=True)
        with self.assertRaisesRegex(Failure, "git fetch --unshallow"):
            unpack(folder / "shallow", "HEAD~1", folder / "release")


if __name__ == "__main__":
    unittest.main()
