package integration

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/storage/vfs"
)

func TestRecoverWithEncryptedTier(t *testing.T) {
	store := vfs.NewMemFS(1)
	withCluster(t, 3, func(r clusterRig) {
		r.createEverywhere("a", "tier=on", "local.retention.age=1s")
		r.upload(0, 5)
		r.fallBehind(3)
		r.upload(5, 10)
		r.killAll()
		r.continueFrom(3, "1,2")
		r.expect("a", 10)
		names := storedNames(store, "/tier")
		fenced := slices.ContainsFunc(names, func(name string) bool { return strings.Contains(name, ".fence") })
		if !fenced || slices.ContainsFunc(names, func(name string) bool { return !strings.Contains(name, ".enc-") }) {
			t.Errorf("the store has %v, want a fence and nothing plain", names)
		}
	}, func(c *broker.Config, e *broker.Env) {
		c.TierURL, c.StoreKeyFile, c.StoreRefusePlain, e.TierFS = "file:///tier", "keys", true, store
		e.ReadStoreKeys = func() ([]byte, error) { return []byte(strings.Repeat("A", 43)), nil }
	})
}

func storedNames(fs vfs.FS, dir string) (names []string) {
	entries, _ := fs.ReadDir(dir)
	for _, e := range entries {
		if e.Dir {
			names = append(names, storedNames(fs, dir+"/"+e.Name)...)
		} else {
			names = append(names, e.Name)
		}
	}
	return names
}

func TestStoreKeyFileIsPrivate(t *testing.T) {
	dir, key := t.TempDir(), strings.Repeat("k", 43)
	t.Setenv("CREDENTIALS_DIRECTORY", dir)
	testca.Write(t, dir, "unit", []byte(key), 0o440)
	for value, want := range map[string]string{
		testca.Write(t, dir, "private", []byte(key), 0o600): "<nil>",
		"credential:unit": "<nil>",
		testca.Write(t, dir, "open", []byte(key), 0o640):        "run chmod 600",
		testca.Write(t, dir, "long", []byte(key+"kkkk"), 0o600): "line 1 is not a key",
	} {
		var out strings.Builder
		conf := testca.Write(t, t.TempDir(), "conf", []byte("store-key-file = "+value), 0o600)
		err := broker.ConfigCommand(t.Context(), []string{"check", conf}, nil, &out, &out)
		if got := fmt.Sprint(err); !strings.Contains(got, want) || strings.Contains(got+out.String(), key) {
			t.Errorf("%s: got %v, want %q and no key in the output", value, err, want)
		}
	}
}

func TestLogDecrypt(t *testing.T) {
	text, err := os.ReadFile("../../../testdata/encrypted/keys")
	samples, _ := filepath.Glob("../../../testdata/encrypted/objects/*")
	if err != nil || len(samples) != 1 {
		t.Fatal(samples, err)
	}
	dir := t.TempDir()
	keys := testca.Write(t, dir, "keys", text, 0o600)
	var out bytes.Buffer
	err = broker.Log(t.Context(), []string{"decrypt", samples[0], "--store-key-file", keys}, nil, &out, io.Discard)
	if err != nil || out.String() != strings.Repeat("0123456789", 1700) {
		t.Errorf("got %d bytes, %v", out.Len(), err)
	}
	stored, _ := os.ReadFile(samples[0])
	moved := testca.Write(t, dir, filepath.Base(samples[0]), stored, 0o600)
	err = broker.Log(t.Context(), []string{"decrypt", moved, "--store-key-file", keys}, nil, io.Discard, io.Discard)
	if !strings.Contains(fmt.Sprint(err), "its whole name") {
		t.Errorf("an object without its directory: %v", err)
	}
}
