//go:build !linux || portable

package storage

import (
	"testing"

	"github.com/teralog/teralog/storage/vfs"
)

func needPageCache(t *testing.T) { t.Skip("portable file calls cannot see the page cache") }

func evict(t *testing.T, _ vfs.CachedFile, _ int64) { needPageCache(t) }
