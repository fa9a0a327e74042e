"""The parts of the test kit `orc.testing`."""
