// Package healthtest checks health probes in tests.
package healthtest
