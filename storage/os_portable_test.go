//go:build !linux || portable

package storage

import "testing"

func needPageCache(t *testing.T) { t.Skip("portable file calls cannot see the page cache") }

func evict(t *testing.T, _ osFile, _ int64) { needPageCache(t) }
