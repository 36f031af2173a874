"""Tests of advisories.py, with the extract as it is."""

import contextlib
import datetime
import io
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

import advisories


class Advisories(unittest.TestCase):
    def project(self, locked, wanted, crate="tokio"):
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (folder / "Cargo.lock").write_text(f'[[package]]\nname = "{crate}"\nversion = "{locked}"\nsource = "any"')
        (folder / "Cargo.toml").write_text(f'[workspace.dependencies]\n{crate} = "{wanted}"')
        return folder

    def assert_check(self, folder, status, says):
        ended = subprocess.run([sys.executable, advisories.__file__, "check", folder], capture_output=True, text=True)
        self.assertIn(says, ended.stdout)
        self.assertEqual(ended.returncode, status)

    def test_a_lock_file_with_a_bad_version_fails(self):
        self.assert_check(self.project("1.54.0", "1.999"), 1, "Cargo.lock has tokio 1.54.0: RUSTSEC-2026-0384")

    def test_a_requirement_that_admits_a_bad_version_fails(self):
        for wanted in ("1.54", "1.53.3"):
            self.assert_check(self.project("1.999.0", wanted), 1, "Cargo.toml admits tokio 1.54.0")

    def test_a_crate_that_the_extract_does_not_cover_fails(self):
        self.assert_check(self.project("1.0.0", "1", "newcomer"), 1, "newcomer")

    def with_lock_file(self, path, locked, crate="tokio"):
        folder = self.project("1.999.0", "1.999")
        (folder / path).mkdir(parents=True)
        (self.project(locked, "1", crate) / "Cargo.lock").rename(folder / path / "Cargo.lock")
        return folder

    def test_every_lock_file_is_checked_except_those_of_builds(self):
        self.assert_check(self.with_lock_file("benches/one", "1.54.0"), 1, "benches/one/Cargo.lock has tokio 1.54.0")
        self.assert_check(self.with_lock_file("target/one", "1.54.0"), 0, "")

    def test_an_advisory_is_accepted_only_in_its_lock_file(self):
        for path, status in [("benches/kameo_remote", 0), ("tests/fuzz", 1)]:
            self.assert_check(self.with_lock_file(path, "0.25.2", "hickory-proto"), status, "RUSTSEC-2026-0119")

    def test_age_is_a_warning(self):
        with contextlib.redirect_stdout(io.StringIO()) as said:
            self.assertTrue(advisories.check(self.project("1.999.0", "1.999"), datetime.date.max))
        self.assertIn("warning: the advisories are of", said.getvalue())

    def test_requirements_have_their_ranges(self):
        for requirement, inside, outside in [
            ("^0.8.4", "0.8.10", "0.9.0"),
            ("0.0.3", "0.0.3+build-1", "0.0.4"),
            ("1.2", "1.10.0", "2.0.0"),
            ("~1.2.3", "1.2.9", "1.3.0"),
            ("<= 1.2", "1.2.9", "1.3.0"),
            (">= 1.8.1, < 1.9.0", "1.8.1", "1.9.0"),
            (">= 1.0.0", "1.0.0", "1.0.0-rc.1"),
            ("> 1.0.0-rc.2", "1.0.0-rc.10", "1.0.0-beta"),
        ]:
            self.assertTrue(advisories.admits(requirement, inside), requirement)
            self.assertFalse(advisories.admits(requirement, outside), requirement)


if __name__ == "__main__":
    unittest.main()
