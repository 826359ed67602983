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
	"strconv"
	"strings"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/cli/flagset"
	"github.com/teralog/teralog/internal/text/units"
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
	since, until                                 time.Time
	principal, tenant, resource, action, outcome string

	byOffset  bool
	partition int32
	offset    wire.Offset
}

func (a *auditFilter) matches(r *wire.AuditRecord) bool {
	allows := func(filter string, values ...string) bool { return filter == "" || slices.Contains(values, filter) }
	family, _, _ := strings.Cut(r.Action, ".")
	return !r.Time.Before(a.since) && (a.until.IsZero() || r.Time.Before(a.until)) && allows(principalName(a.principal), r.Principal) &&
		allows(a.tenant, r.Tenant) && allows(a.action, r.Action, family) && allows(a.outcome, r.Outcome) &&
		a.matchesResource(r) && (!a.byOffset || r.Covers(a.partition, a.offset))
}

func (a *auditFilter) matchesResource(r *wire.AuditRecord) bool {
	kind, name, typed := strings.Cut(a.resource, ":")
	switch {
	case a.resource == "" || a.resource == cmp.Or(r.Resource, r.ResourceType) || a.resource == auditResource(r):
		return true
	case typed && kind != "topic":
		return false
	case r.Resource == "": // a flood has hidden which topic these offsets belong to
		return r.Offsets != ""
	}
	// A copy's offsets are not those of its origin.
	origins := strings.Fields(r.Origins)
	return !a.byOffset && (slices.Contains(origins, wire.Wildcard) || slices.Contains(origins, cmp.Or(name, kind)))
}

func (a *auditFilter) setOffset(s string) error {
	partition, offset, _ := strings.Cut(s, ":")
	p, badPartition := strconv.ParseUint(partition, 10, 31)
	o, badOffset := strconv.ParseUint(offset, 10, 63)
	if badPartition != nil || badOffset != nil {
		return errors.New("expected PARTITION:OFFSET, such as 0:1500")
	}
	a.byOffset, a.partition, a.offset = true, int32(p), wire.Offset(o)
	return nil
}

// auditDetail joins the fields that have no column.
func auditDetail(r *wire.AuditRecord) string {
	parts := []string{strings.TrimSpace(r.Protocol + " " + r.Mechanism), r.Detail, r.Error}
	if r.Origins != "" {
		parts = append(parts, "copy of "+r.Origins)
	}
	if r.Widened {
		parts = append(parts, "offsets within "+r.Offsets)
	} else if r.Offsets != "" {
		parts = append(parts, "offsets "+r.Offsets)
	}
	if r.Tenant != "" && r.Tenant != "default" {
		parts = append(parts, "tenant "+r.Tenant)
	}
	return strings.Join(slices.DeleteFunc(parts, func(s string) bool { return s == "" }), "; ")
}

func auditRow(r *wire.AuditRecord) []any {
	return []any{r.Seq, formatTime(r.Time.UnixMilli()), r.Principal, cmp.Or(r.Source, "-"), r.Action,
		cmp.Or(auditResource(r), "-"), r.Outcome, max(r.Count, 1), auditDetail(r)}
}

func auditResource(r *wire.AuditRecord) string {
	return strings.TrimSuffix(r.ResourceType+":"+r.Resource, ":")
}

// pastTimeFlag defines a flag for a time, in which a plain duration means that long ago.
func (f *flags) pastTimeFlag(to *time.Time, name, doc string, notes io.Writer) {
	f.Func(name, doc, func(s string) error {
		if d, err := units.ParseDuration(s); err == nil && d > 0 {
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
  teralog audit ls --resource topic:orders --offset 0:1500
  teralog audit ls -o jsonl --follow --start 1201 >> trail.jsonl
`, out)
	f.formats("table", "jsonl")
	var filter auditFilter
	f.pastTimeFlag(&filter.since, "since", "first time, such as 2026-01-31 or 24h", notes)
	f.pastTimeFlag(&filter.until, "until", "end time, exclusive", notes)
	f.StringVar(&filter.principal, "principal", "", "only this user")
	f.StringVar(&filter.resource, "resource", "", "only this resource: NAME or TYPE:NAME")
	f.StringVar(&filter.action, "action", "", "only this action, such as topic.delete, or family, such as topic")
	f.Var(flagset.OneOf(&filter.outcome, "ok", "requested", "denied", "failed", "unknown"), "outcome",
		"only ok, requested, denied, failed or unknown")
	f.StringVar(&filter.tenant, "tenant", "", "only this tenant")
	f.Func("offset", "only reads and writes of the record at PARTITION:OFFSET, not those of its retries and dead letters", filter.setOffset)
	start := f.Int64("start", 0, "sequence number of the first record")
	follow := f.Bool("follow", false, "keep printing new records until interrupted")
	f.Alias("follow", "f")
	f.Alias("since", "from")
	f.Alias("until", "to")
	return f.run(ctx, args, 0, 0, func(c *client.Client, _ []string) error {
		if *start < 0 {
			return usageError("--start must not be negative")
		}
		if *follow && !filter.until.IsZero() {
			return usageError("--follow and --until exclude each other")
		}
		rows, t := []json.RawMessage{}, newTable("SEQ", "TIME", "PRINCIPAL", "SOURCE", "ACTION", "RESOURCE", "OUTCOME", "COUNT", "DETAIL")
		next := *start
		visit := func(line []byte) (err error) {
			var r wire.AuditRecord
			if err := json.Unmarshal(line, &r); err != nil {
				return err
			}
			if next > 0 && r.Seq > next && filter.since.IsZero() {
				fmt.Fprintf(notes, "records %d to %d are no longer in the trail\n", next, r.Seq-1)
			}
			next = r.Seq + 1
			switch {
			case !filter.matches(&r):
			case f.format == "jsonl" || *follow && f.json():
				_, err = fmt.Fprintf(out, "%s\n", line)
			case f.json():
				rows = append(rows, line)
			case *follow:
				_, err = fmt.Fprintln(out, printable(fmt.Sprintf("%v  %v  %v  %v  %v  %v  %v  %v  %v", auditRow(&r)...)))
			default:
				t.row(auditRow(&r)...)
			}
			return err
		}
		var err error
		if *follow || *start > 0 {
			err = c.Operator().ScanAudit(ctx, client.AuditOptions{Start: *start, Since: filter.since, Follow: *follow}, visit)
		} else { // this also exports records that are out of order
			err = c.ReadAudit(ctx, filter.since, visit)
		}
		if err != nil || f.format == "jsonl" {
			return err
		}
		return f.print(rows, t)
	})
}

// An auditCheck verifies a trail against an exported head, and against those in the object store.
type auditCheck struct {
	wire.AuditChain
	missingHead string // cleared once it is seen
	records     int64

	heads        []wire.AuditChain // from the store and not reached yet, by sequence number
	headsChecked int
	lastHead     int64 // the sequence number of the last one checked
}

// readCluster checks the cluster's trail. It takes the heads first, so the trail must have them all.
func (a *auditCheck) readCluster(ctx context.Context, c *client.Client, useStore bool, notes io.Writer) (err error) {
	if useStore {
		if a.heads, err = c.Operator().AuditHeads(ctx); wire.CodeOf(err) == wire.CodeInternal {
			return fmt.Errorf("%w; --no-store checks the chain alone", err)
		} else if err != nil {
			return err
		}
		if err := c.Operator().ProbeHiddenAuditHeads(ctx); err != nil {
			fmt.Fprintf(notes, "warning: heads behind delete markers were not checked, so a trail that was cut off may pass: %v\n", err)
		}
	}
	a.heads = slices.DeleteFunc(a.heads, func(h wire.AuditChain) bool { return h.Seq <= a.Seq })
	slices.SortFunc(a.heads, func(x, y wire.AuditChain) int { return cmp.Compare(x.Seq, y.Seq) })
	err = c.ReadAudit(ctx, time.Time{}, a.next)
	if err == nil && len(a.heads) > 0 && task.Sleep(ctx, leaderCatchUp) {
		err = c.Operator().ScanAudit(ctx, client.AuditOptions{Start: a.Seq + 1}, a.next)
	}
	if err = cmp.Or(err, ctx.Err()); err == nil && len(a.heads) > 0 {
		const format = "the audit trail was cut off: it ends at record %d, but the object store has the hash of record %d"
		return fmt.Errorf(format, a.Seq, a.heads[len(a.heads)-1].Seq)
	}
	return err
}

// leaderCatchUp lets a new leader of the audit topic learn how much of its log is committed.
const leaderCatchUp = 2 * time.Second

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
	for ; len(a.heads) > 0 && a.heads[0].Seq == a.Seq; a.heads = a.heads[1:] {
		if a.heads[0].Hash != a.Hash {
			return fmt.Errorf("the audit trail was rewritten: the object store has another hash for record %d", a.Seq)
		}
		a.headsChecked++
		a.lastHead = a.Seq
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
	for lines := newLineReader(in, 1<<20); ; {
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

func auditVerify(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	f := newFlags(`Usage: teralog audit verify [FILE] [flags]

Checks the cluster's trail, or an export by audit ls -o jsonl, for edits, gaps
and reordering, and prints the head hash. The cluster's trail must also contain
every head in its object store, which detects truncation and a rewritten chain.
Without a store, keep the hash elsewhere and give it as --head next time. Exits
with 1 if the trail is broken.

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
	noStore := f.Bool("no-store", false, "do not compare the trail with the heads in the object store")
	start := f.Int64("start", 1, "number of the first record to check, after retention, --since or a known gap")
	return f.runLocal(ctx, args, 0, 1, func(args []string) (err error) {
		check.Seq = max(*start, 1) - 1
		path := cmp.Or(append(args, *file)...)
		if path != "" {
			if err = check.readFile(path, in); err == nil && check.records == 0 {
				err = fmt.Errorf("%s has no audit records; did the export fail?", path)
			}
		} else {
			err = f.connect(ctx, func(c *client.Client) error { return check.readCluster(ctx, c, !*noStore, notes) })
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
		result := map[string]any{"ok": true, "records": check.records, "seq": check.Seq, "head": check.Hash,
			"stored_seq": check.lastHead, "stored_heads": check.headsChecked}
		summary := fmt.Sprintf("ok: %d records, head %s", check.records, cmp.Or(check.Hash, "none"))
		if check.headsChecked > 0 {
			fmt.Fprintf(notes, "the object store confirms the trail up to record %d\n", check.lastHead)
		} else if check.records > 0 && path == "" && !*noStore {
			fmt.Fprintln(notes, "no object store has a head of this trail, so only --head can show a truncated end")
		}
		return f.report(result, "%s", summary)
	})
}
