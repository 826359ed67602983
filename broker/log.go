package broker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/teralog/teralog/internal/cli/exitcode"
	"github.com/teralog/teralog/internal/cli/flagset"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
)

const logHelp = `Usage: teralog log dump|verify|decrypt PATH [flags]

Inspects the files of a stopped broker, or a copy of them,
without changing anything. PATH is a data directory, the folder of a partition,
or one file in it.

  teralog log dump ./teralog-data/topics/orders/partition-0000
  teralog log dump ./teralog-data/topics/orders/partition-0000 --records -o jsonl
  teralog log verify ./teralog-data

Commands:
  dump     print the batches
  verify   check everything; exit with 1 if anything is damaged
  decrypt  print the data of a file from an encrypted object store

Flags:
  --records         dump every record too
  --store-key-file  the keys with which to decrypt
  -o, --output      text, json or jsonl
`

// Log is the command `teralog log`.
func Log(_ context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	if len(args) == 0 {
		return exitcode.With(exitcode.Usage, errors.New("expected dump, verify or decrypt; see teralog log --help"))
	}
	if args[0] == "-h" || args[0] == "--help" || args[0] == "help" {
		fmt.Fprint(out, logHelp)
		return nil
	}
	if args[0] != "dump" && args[0] != "verify" && args[0] != "decrypt" {
		return exitcode.With(exitcode.Usage, fmt.Errorf("unknown subcommand %q; use dump, verify or decrypt", args[0]))
	}
	var format string
	var paths []string
	f := flagset.NewUnlisted(logHelp)
	f.Operands = &paths
	f.Output(&format, "", "text", "json", "jsonl")
	records := f.Bool("records", false, "")
	keyFile := f.String("store-key-file", "", "")
	switch run, err := f.Parse(args[1:], out); {
	case !run:
		return err
	case len(paths) == 0:
		return exitcode.With(exitcode.Usage, errors.New("missing path; see teralog log --help"))
	case len(paths) > 1:
		return exitcode.With(exitcode.Usage, fmt.Errorf("expected one path but found two paths or more: %q", paths))
	case args[0] == "decrypt":
		return decryptObject(out, paths[0], *keyFile)
	case *keyFile != "":
		return exitcode.With(exitcode.Usage, errors.New("only decrypt takes --store-key-file"))
	case args[0] == "dump":
		return storage.Dump(out, vfs.OS(), paths[0], storage.DumpOptions{Records: *records, JSON: format != "text"})
	}
	return verifyLog(out, paths[0], format == "json")
}

func verifyLog(out io.Writer, path string, asJSON bool) error {
	var report strings.Builder
	text := out
	if asJSON {
		text = &report
	}
	damaged, err := storage.VerifyPath(text, vfs.OS(), path)
	if err == nil && asJSON {
		err = json.NewEncoder(out).Encode(map[string]any{"path": path, "damaged": damaged, "report": strings.Split(strings.TrimSpace(report.String()), "\n")})
	}
	if err == nil && damaged > 0 {
		err = fmt.Errorf("%d damaged places", damaged)
	}
	return err
}
