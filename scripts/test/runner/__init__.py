"""The parts of scripts/test/run-tests.py."""
