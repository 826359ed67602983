package cli

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// Audit is the command `teralog audit`.
func Audit(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	return dispatch(ctx, "audit", []subcommand{
		{"ls|list", "list or export the audit trail", auditLs},
		{"verify", "check the hash chain and print its head", auditVerify},
	}, args, in, out, notes)
}

type auditFilter struct {
	since, until                         time.Time
	principal, resource, action, outcome string
}

func (a *auditFilter) matches(r *wire.AuditRecord) bool {
	allows := func(filter string, values ...string) bool { return filter == "" || slices.Contains(values, filter) }
	family, _, _ := strings.Cut(r.Action, ".")
	return !r.Time.Before(a.since) && (a.until.IsZero() || r.Time.Before(a.until)) && allows(principalName(a.principal), r.Principal) &&
		allows(a.resource, cmp.Or(r.Resource, r.ResourceType), auditResource(r)) && allows(a.action, r.Action, family) && allows(a.outcome, r.Outcome)
}

func auditResource(r *wire.AuditRecord) string {
	return strings.TrimSuffix(r.ResourceType+":"+r.Resource, ":")
}

// pastTimeFlag defines a flag for a time, in which a plain duration means that long ago.
func (f *flags) pastTimeFlag(to *time.Time, name, doc string, notes io.Writer) {
	f.Func(name, doc, func(s string) error {
		if d, err := wire.ParseDuration(s); err == nil && d > 0 {
			*to = time.Now().Add(-d)
			return nil
		}
		ms, err := parseTime("--"+name, s, notes)
		*to = time.UnixMilli(ms)
		return err
	})
}

func auditLs(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	f := newFlags(`Usage: teralog audit ls [flags]

Lists the trail, oldest first. -o jsonl streams the records exactly as stored.

  teralog audit ls --since 24h --principal billing --resource topic:orders
  teralog audit ls -o jsonl > trail.jsonl
`, out)
	f.formats("table", "jsonl")
	var filter auditFilter
	f.pastTimeFlag(&filter.since, "since", "first time, such as 2026-01-31 or 24h", notes)
	f.pastTimeFlag(&filter.until, "until", "end time, exclusive", notes)
	f.StringVar(&filter.principal, "principal", "", "only this user")
	f.StringVar(&filter.resource, "resource", "", "only this resource: NAME or TYPE:NAME")
	f.StringVar(&filter.action, "action", "", "only this action, such as topic.delete, or family, such as topic")
	f.Var(&enum{&filter.outcome, []string{"ok", "requested", "denied", "failed"}}, "outcome", "only ok, requested, denied or failed")
	f.alias("since", "from")
	f.alias("until", "to")
	return f.run(ctx, args, 0, 0, func(c *client.Client, _ []string) error {
		rows, t := []json.RawMessage{}, newTable("SEQ", "TIME", "PRINCIPAL", "SOURCE", "ACTION", "RESOURCE", "OUTCOME", "COUNT", "DETAIL")
		err := c.ReadAudit(ctx, filter.since, func(line []byte) (err error) {
			var r wire.AuditRecord
			switch err = json.Unmarshal(line, &r); {
			case err != nil || !filter.matches(&r):
			case f.format == "jsonl":
				_, err = fmt.Fprintf(out, "%s\n", line)
			case f.json():
				rows = append(rows, line)
			default:
				t.row(r.Seq, formatTime(r.Time.UnixMilli()), r.Principal, cmp.Or(r.Source, "-"), r.Action, cmp.Or(auditResource(&r), "-"), r.Outcome, max(r.Count, 1), r.Detail)
			}
			return err
		})
		if err != nil || f.format == "jsonl" {
			return err
		}
		return f.print(rows, t)
	})
}

// An auditCheck verifies a trail against an exported head.
type auditCheck struct {
	wire.AuditChain
	missingHead string // cleared once it is seen
	records     int64
}

func (a *auditCheck) next(line []byte) error {
	if a.records == 0 && a.Seq > 0 && a.precedesStart(line) {
		return nil
	}
	if err := a.Next(line); err != nil {
		return fmt.Errorf("the audit trail is broken: %w", err)
	}
	if a.records++; a.Hash == a.missingHead {
		a.missingHead = ""
	}
	return nil
}

// precedesStart reports whether --start skips a line. It accepts a head that
// the first record links to, as in an export that continues an earlier one.
func (a *auditCheck) precedesStart(line []byte) bool {
	var r wire.AuditRecord
	if json.Unmarshal(line, &r) != nil {
		return false
	}
	if r.Seq == a.Seq+1 && r.Prev == a.missingHead {
		a.missingHead = ""
	}
	return r.Seq <= a.Seq
}

func (a *auditCheck) readFile(path string, in io.Reader) error {
	if path != "-" {
		file, err := os.Open(path)
		if err != nil {
			return err
		}
		defer file.Close()
		in = file
	}
	for lines := wire.NewLineReader(in, 1<<20); ; {
		line, err := lines.Next()
		if line = bytes.TrimSpace(line); err == nil && len(line) > 0 {
			err = a.next(line)
		}
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return fmt.Errorf("%s:%d: %w", path, lines.Line(), err)
		}
	}
}

func auditVerify(ctx context.Context, args []string, in io.Reader, out, _ io.Writer) error {
	f := newFlags(`Usage: teralog audit verify [FILE] [flags]

Checks the cluster's trail, or an export by audit ls -o jsonl, for edits, gaps
and reordering, and prints the head hash. Keep that hash elsewhere: with --head,
a later check also detects truncation and a rewritten chain. Exits with 1 if the
trail is broken.

  teralog audit verify trail.jsonl --head "$(cat head.txt)"
`, out)
	var check auditCheck
	f.Func("head", "hash from an earlier check, which the trail must contain", func(s string) error {
		hash, err := hex.DecodeString(strings.TrimSpace(s))
		if check.missingHead = hex.EncodeToString(hash); err != nil || len(hash) != sha256.Size {
			return errors.New("expected 64 hexadecimal digits")
		}
		return nil
	})
	file := f.String("file", "", "the same as FILE; - is standard input")
	start := f.Int64("start", 1, "number of the first record to check, after retention, --since or a known gap")
	return f.runLocal(ctx, args, 0, 1, func(args []string) (err error) {
		check.Seq = max(*start, 1) - 1
		if path := cmp.Or(append(args, *file)...); path != "" {
			if err = check.readFile(path, in); err == nil && check.records == 0 {
				err = fmt.Errorf("%s has no audit records; did the export fail?", path)
			}
		} else {
			err = f.connect(ctx, func(c *client.Client) error { return c.ReadAudit(ctx, time.Time{}, check.next) })
		}
		if err != nil {
			return err
		}
		if check.records == 0 && *start > 1 {
			return fmt.Errorf("the audit trail has no record %d", *start)
		}
		if check.missingHead != "" {
			return fmt.Errorf("the audit trail was truncated or rewritten: none of its %d records has the hash %s", check.records, check.missingHead)
		}
		return f.report(map[string]any{"ok": true, "records": check.records, "seq": check.Seq, "head": check.Hash}, "ok: %d records, head %s", check.records, cmp.Or(check.Hash, "none"))
	})
}
