package broker

import (
	"bytes"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/teralog/teralog/coord"
)

func TestTopicSettingsHelp(t *testing.T) {
	var help strings.Builder
	PrintTopicSettings(&help)
	if text := help.String(); !strings.Contains(text, "retention.age (default 7d;") || strings.Count(text, " (default ") < len(coord.TopicSettings()) {
		t.Fatal(text)
	}
}

func TestOfflineCommandsPrintJSON(t *testing.T) {
	file := filepath.Join(t.TempDir(), "teralog.conf")
	if err := os.WriteFile(file, []byte("node = 4\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	var got struct {
		Settings map[string]struct{ Value string }
		Report   []string
		Damaged  int
	}
	err := ConfigCommand(t.Context(), []string{"check", "-o", "json", file}, nil, &out, io.Discard)
	if err != nil || json.Unmarshal(out.Bytes(), &got) != nil || got.Settings["node"].Value != "4" {
		t.Fatalf("config check: %v: %s", err, &out)
	}
	out.Reset()
	err = Log(t.Context(), []string{"verify", "../testdata/log/v1", "-ojson"}, nil, &out, io.Discard)
	if err == nil || json.Unmarshal(out.Bytes(), &got) != nil || len(got.Report) == 0 || got.Damaged != 1 { // the sample has a bad tail
		t.Fatalf("log verify: %v: %s", err, &out)
	}
}
