// Package integration holds the tests that start brokers. They share one package because
// each test binary links the whole broker, and because such a test in a package of the broker
// makes Go compile every package above that one again.
//
// A file's name begins with its feature. The console's tests need Chromium in PATH, and
// are skipped without it.
package integration
