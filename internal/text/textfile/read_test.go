package textfile

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestBound(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	for size, want := range map[int64]int{maxBytes: maxBytes, maxBytes + 1: 0, 4 * maxBytes: 0} {
		if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, size)); err != nil {
			t.Fatal(err)
		}
		if b, err := Read(path); len(b) != want || (err == nil) != (want > 0) {
			t.Errorf("read %d of %d bytes: %v", len(b), size, err)
		}
	}
}
