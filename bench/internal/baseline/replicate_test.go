//go:build linux

package baseline

import "testing"

// ThreeCopies itself compares each copy's checksums with the client's.
func TestThreeCopies(t *testing.T) {
	task := Task{Dir: t.TempDir(), Batch: 16 << 10, Record: 100, Window: 4, Files: 2, Flush: 1 << 20, Bytes: 2 << 20}
	if r, err := ThreeCopies(t.Context(), task); err != nil || r.MBPerSecond <= 0 || r.P50 <= 0 {
		t.Fatalf("%+v, %v", r, err)
	}
	task.Dir += "/missing"
	if _, err := ThreeCopies(t.Context(), task); err == nil {
		t.Fatal("no error without a directory")
	}
}
