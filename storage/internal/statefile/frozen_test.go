package statefile

import (
	"bytes"
	"encoding/hex"
	"os"
	"reflect"
	"testing"

	"github.com/teralog/teralog/wire"
)

// TestStateFilesAreFrozen holds version 1 of every small file of a data
// directory to the bytes it has on disks already.
func TestStateFilesAreFrozen(t *testing.T) {
	p, q := somePoint(5000, 3), somePoint(1024, 0)
	f := func(name string, kind Format, body []byte, want any, decode func([]byte) (any, error)) {
		t.Helper()
		text, err := os.ReadFile("testdata/v1/" + name + ".hex")
		if err != nil {
			t.Fatal(err)
		}
		frozen, err := hex.DecodeString(string(bytes.ReplaceAll(text, []byte("\n"), nil)))
		if err != nil {
			t.Fatal(err)
		}
		if got := kind.Encode(body); !bytes.Equal(got, frozen) {
			t.Errorf("%s is written as\n%x, frozen is\n%x", name, got, frozen)
		}
		b, err := kind.Decode(frozen)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got, err := decode(b); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s is read as %+v, %v; want %+v", name, got, err, want)
		}
	}
	id := Identity{Node: 7, Cluster: wire.UUID{1, 2}, Directory: wire.UUID{3, 4}}
	f("identity", IdentityFile.WithVersion(1), id.Encode(), id, func(b []byte) (any, error) { return DecodeIdentity(b) })
	run := Running{Start: 12, Suspect: true, Boot: "7cb5d2f0-2d6c-4b8e-9d0c-1a2b3c4d5e6f"}
	f("running", RunningFile, run.Encode(), run, func(b []byte) (any, error) { return DecodeRunning(b) })
	note := Failure{Start: 12, Reason: "fsync failed: input/output error"}
	f("failed", FailedFile, note.Encode(), note, func(b []byte) (any, error) { return DecodeFailure(b) })
	man := Manifest{Topic: "orders", ID: p.ID, Created: 1_700_000_000_000}
	f("partition-manifest", ManifestFile, man.Encode(), man, func(b []byte) (any, error) { return DecodeManifest(b) })
	points := map[wire.PartitionID]Point{p.ID: p, q.ID: q}
	f("recovery-points", PointsFile, EncodePoints(points), points, func(b []byte) (any, error) { return DecodePoints(b) })
	stop := CleanStop{Start: 12, Ends: map[wire.PartitionID]CleanEnd{p.ID: {p, 4000, 0xfeedbeef}, q.ID: {q, -1, 0}}}
	f("clean", CleanFile, stop.Encode(), stop, func(b []byte) (any, error) { return DecodeCleanStop(b) })
	all := []wire.UUID{{3, 4}, {5, 6}}
	f("siblings", SiblingsFile, EncodeSiblings(all), all, func(b []byte) (any, error) { return DecodeSiblings(b) })
}
