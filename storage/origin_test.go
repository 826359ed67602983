package storage

import (
	"errors"
	"os"
	"testing"

	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

func TestCopiesOfADirectoryCountAsRestored(t *testing.T) {
	root := t.TempDir()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	now := func() int64 { // creation times have a coarse clock
		ns, ok := vfs.OS().(vfs.BirthTimes).BirthTime(t.TempDir())
		if !ok {
			t.Skip("the file system has no creation times")
		}
		return ns
	}
	start := func(name string, register, want bool) {
		t.Helper()
		d, err := OpenDir(vfs.OS(), root+name, DirOptions{Format: true, Reserve: -1, NewID: func() wire.UUID { return wire.UUID{1} }})
		must(err)
		if d.Restored() != want {
			t.Fatalf("restored is %v, want %v", !want, want)
		}
		if register {
			must(d.SaveOrigin())
		}
		must(errors.Join(d.Recovered(), d.Close(nil)))
		for before := now(); now() == before; {
		}
	}
	start("/data", true, false)
	must(os.CopyFS(root+"/copy", os.DirFS(root+"/data")))
	old, err := os.ReadFile(root + "/data/origin")
	must(err)
	start("/copy", false, true)
	start("/copy", true, true)
	start("/copy", true, false)

	// The manual's way to move a directory to another disk.
	must(errors.Join(os.CopyFS(root+"/disk2", os.DirFS(root+"/copy")), os.Remove(root+"/disk2/origin")))
	start("/disk2", true, false)
	must(os.CopyFS(root+"/backup", os.DirFS(root+"/disk2")))
	start("/backup", true, true)

	must(errors.Join(os.Chmod(root+"/data/origin", 0o600), os.Rename(root+"/data", root+"/moved")))
	start("/moved", true, false)
	for file, content := range map[string][]byte{originName: old, restoredName: nil} {
		must(os.WriteFile(root+"/moved/"+file, content, 0o600))
		start("/moved", true, true)
		start("/moved", true, false)
	}
}

func TestUnknownBootIDTrustsNeitherDiskNorCache(t *testing.T) {
	fs := vfs.NewMemFS(1)
	for i, boot := range []string{"a", "", "", "a"} {
		d, err := OpenDir(fs, "data", DirOptions{Format: true, Boot: boot, Reserve: -1, NewID: func() wire.UUID { return wire.UUID{1} }})
		if err != nil {
			t.Fatal(err)
		}
		if s := d.Start(); i > 0 && (s.SameBoot || !s.warm) {
			t.Errorf("start %d: %+v", i, s)
		}
		if err := errors.Join(d.Recovered(), d.Abandon()); err != nil {
			t.Fatal(err)
		}
	}
}
