package raftstore

import (
	"bytes"
	"encoding/hex"
	"errors"
	"hash/crc32"
	"io"
	"math"
	"os"
	"path"
	"strings"
	"testing"

	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

const dataDir = "/data"

var (
	dirA, dirB = wire.UUID{0xa}, wire.UUID{0xb}
	seven      = raft.Peer{ID: 7, Incarnation: raft.UUID(dirA)}
)

// frozen returns the bytes that a form had when it was first written.
func frozen(t testing.TB, name string) []byte {
	text, err := os.ReadFile("testdata/frozen.txt")
	_, digits, _ := strings.Cut("\n"+string(text), "\n"+name+" ")
	digits, _, _ = strings.Cut(digits, "\n")
	b, _ := hex.DecodeString(digits)
	if len(b) == 0 {
		t.Fatalf("no sample %s: %v", name, err)
	}
	return b
}

func TestFrozen(t *testing.T) {
	f := func(name string, written []byte, readBack bool, err error) {
		t.Helper()
		if err != nil || !readBack || !bytes.Equal(written, frozen(t, name)) {
			t.Errorf("%s is written as %x; read back: %t, %v", name, written, readBack, err)
		}
	}
	members, err := readMembers(frozen(t, "members2"), seven)
	f("members2", appendMembers(nil, members), bytes.Equal(members, someMembers()), err)
	index, err := readMark(frozen(t, "mark"))
	f("mark", appendMark(nil, index), index == 77, err)
	v, err := readVote(frozen(t, "vote"))
	f("vote", appendVote(nil, v), v == vote{9, 5, 7, dirA}, err)
	for _, name := range []string{"snapshot", "snapshot2"} { // the same state in both versions
		s, state, err := readSnapshot(frozen(t, name), seven)
		f("snapshot2", appendSnapshot(nil, s.Snapshot, state), s.Term == 5, err)
	}
	if _, err := readMembers(frozen(t, "members"), seven); err == nil || !strings.Contains(err.Error(), "belongs to nodes [7 8]") {
		t.Errorf("members of two nodes: %v", err)
	}
	members, err = readMembers([]byte{1, 1, 7, 0, 0, 0}, seven)
	if err != nil || !bytes.Equal(members, raft.AppendMembers(nil, raft.Members{Voters: []raft.Peer{seven}})) {
		t.Errorf("members of one node are read back as %x, %v", members, err)
	}
}

func TestDamagedSnapshotFile(t *testing.T) {
	b := frozen(t, "snapshot2")
	for n := range b {
		if _, _, err := readSnapshot(b[:n], seven); !errors.Is(err, wire.ErrCorrupt) {
			t.Fatalf("cut to %d of %d bytes: %v", n, len(b), err)
		}
		for bit := range 8 {
			b[n] ^= 1 << bit
			if _, _, err := readSnapshot(b, seven); err == nil {
				t.Fatalf("bit %d of byte %d flipped unseen", bit, n)
			}
			b[n] ^= 1 << bit
		}
	}
}

// FuzzSnapshot gives the file a valid CRC and expects what is read to survive
// being written again.
func FuzzSnapshot(f *testing.F) {
	whole := frozen(f, "snapshot2")
	f.Add(whole[:len(whole)-4])
	f.Fuzz(func(t *testing.T, b []byte) {
		s, state, err := readSnapshot(wire.Append32(bytes.Clone(b), crc32.Checksum(b, castagnoli)), seven)
		if err != nil {
			return
		}
		again, same, err := readSnapshot(appendSnapshot(nil, s.Snapshot, state), seven)
		if err != nil || again.Term != s.Term || again.Index != s.Index || !bytes.Equal(same, state) {
			t.Fatalf("written again: %+v, %v", again, err)
		}
	})
}

// FuzzVote gives each slot a right CRC as well and expects what is read to be
// written as it was.
func FuzzVote(f *testing.F) {
	b := appendVote(nil, vote{2, 1, 7, dirA})
	f.Add(b[:voteSize-4], []byte(nil))
	f.Add(b[:voteSize-4], appendVote(nil, vote{3, 2, -1, dirA})[:voteSize-4])
	f.Fuzz(func(t *testing.T, first, second []byte) {
		file := make([]byte, voteSlot+voteSize)
		for at, slot := range [][]byte{first, second} {
			copy(file[at*voteSlot:], wire.Append32(bytes.Clone(slot), crc32.Checksum(slot, castagnoli)))
		}
		_, _ = readVotes(first)
		v, err := readVotes(file)
		if err != nil {
			return
		}
		if b := appendVote(nil, v); !bytes.HasPrefix(file, b) && !bytes.HasPrefix(file[voteSlot:], b) {
			t.Fatalf("%+v is written as %x, which is in neither slot", v, b)
		}
	})
}

func FuzzMembers(f *testing.F) {
	f.Add([]byte{1, 1, 7, 0, 0, 0})
	f.Add(appendMembers(nil, raft.AppendMembers(nil, raft.Members{Voters: []raft.Peer{seven}})))
	f.Fuzz(func(t *testing.T, b []byte) {
		members, err := readMembers(b, seven)
		if err != nil {
			return
		}
		if _, err := raft.DecodeMembers(members); err != nil {
			t.Fatalf("read %x: %v", members, err)
		}
		if b[0] == membersVersion && !bytes.Equal(appendMembers(nil, members), b) {
			t.Fatalf("%x is written otherwise", members)
		}
	})
}

func FuzzMark(f *testing.F) {
	f.Add(appendMark(nil, 5))
	f.Fuzz(func(t *testing.T, b []byte) {
		_, _ = readMark(b)
		sealed := wire.Append32(bytes.Clone(b), crc32.Checksum(b, castagnoli))
		if i, err := readMark(sealed); err == nil && !bytes.Equal(appendMark(nil, i), sealed) {
			t.Fatalf("%d is written otherwise", i)
		}
	})
}

func TestSnapshotName(t *testing.T) {
	f := func(name string, index raft.Index, want bool) {
		t.Helper()
		if got, ok := parseSnapshotName(name); ok != want || ok && got != index {
			t.Fatalf("%s: %d, %v", name, got, ok)
		}
	}

	f(snapshotName(0), 0, true)
	f("00000000000000000042.snapshot", 42, true)
	f(snapshotName(math.MaxInt64), math.MaxInt64, true)
	f("42.snapshot", 0, false)
	f("00000000000000000042.snapshot.tmp", 0, false)
	f("-0000000000000000042.snapshot", 0, false)
	f("00000000000000000042.log", 0, false)
	f("99999999999999999999.snapshot", 0, false)
}

func TestVotes(t *testing.T) {
	v := vote{3, 9, 7, dirA}
	b := appendVote(nil, v)
	if got, err := readVote(b); err != nil || got != v {
		t.Fatalf("read back %+v, %v", got, err)
	}
	for n := range b {
		if _, err := readVote(b[:n]); !errors.Is(err, wire.ErrCorrupt) {
			t.Fatalf("cut to %d of %d bytes: %v", n, len(b), err)
		}
		b[n] ^= 0x10
		if _, err := readVote(b); !errors.Is(err, wire.ErrCorrupt) {
			t.Fatalf("byte %d damaged: %v", n, err)
		}
		b[n] ^= 0x10
	}

	f := func(first, second uint64, want uint64) {
		t.Helper()
		b := make([]byte, voteSlot+voteSize)
		for at, sequence := range []uint64{first, second} {
			if sequence > 0 {
				copy(b[at*voteSlot:], appendVote(nil, vote{sequence, wire.Epoch(sequence), 7, dirA}))
			}
		}
		got, err := readVotes(b)
		if got.sequence != want || (err == nil) != (want > 0) {
			t.Fatalf("slots of %d and %d: %+v, %v", first, second, got, err)
		}
	}

	f(2, 1, 2)
	f(2, 3, 3)
	f(0, 3, 3) // the other slot was torn
	f(4, 0, 4)
	f(0, 0, 0)
	if _, err := readVotes(nil); !errors.Is(err, wire.ErrCorrupt) {
		t.Fatal("an empty file is a vote")
	}
	if v, err := readVotes(appendVote(nil, vote{2, 1, 7, dirA})); err != nil || v.term != 1 {
		t.Fatalf("a file of one slot: %+v, %v", v, err)
	}
}

// someMembers is a membership with one of each list.
func someMembers() []byte {
	eight := raft.Peer{ID: 8, Incarnation: raft.UUID(dirB)}
	return raft.AppendMembers(nil, raft.Members{Voters: []raft.Peer{seven, eight}, Outgoing: []raft.Peer{seven}, Learners: []raft.Peer{{ID: 9, Incarnation: raft.UUID{9}}}})
}

func metadataFiles(t *testing.T, disk *vfs.MemFS, suffix string) []string {
	t.Helper()
	es, err := disk.ReadDir(path.Join(dataDir, metadataName))
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, e := range es {
		if strings.HasSuffix(e.Name, suffix) {
			names = append(names, path.Join(dataDir, metadataName, e.Name))
		}
	}
	return names
}

func content(t *testing.T, disk *vfs.MemFS, name string) []byte {
	t.Helper()
	f, err := disk.Open(name, vfs.Read)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	n, _ := f.Size()
	b := make([]byte, n)
	if _, err := f.ReadAt(b, 0); err != nil && err != io.EOF {
		t.Fatal(err)
	}
	return b
}
