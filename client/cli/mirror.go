package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/text/wiretext"
	"github.com/teralog/teralog/wire"
)

// Mirror is the command `teralog mirror`.
func Mirror(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	return dispatch(ctx, "mirror", []subcommand{
		{"create", "copy topics from another cluster, or from Kafka, into this one", mirrorCreate},
		{"ls|list", "list mirrors and their lag", mirrorList},
		{"status|describe", "show the progress of each partition", mirrorStatus},
		{"alter", "change a mirror's source, topics, limit or credentials", mirrorAlter},
		{"pause", "stop copying", mirrorPause},
		{"resume", "continue copying", mirrorResume},
		{"accept-gaps", "accept the loss of records that Kafka has deleted, or that cannot be stored", mirrorAcceptGaps},
		{"verify", "compare the copies with their source", mirrorVerify},
		{"promote", "make the mirrored topics writable", mirrorPromote},
		{"delete|rm", "remove a mirror and keep its topics", mirrorDelete},
	}, args, in, out, notes)
}

const quarantineAction = "move the records that the source lacks out of their topics and into quarantine"

func mirrorCreate(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	f := newFlags(`Usage: teralog mirror create NAME --source ADDRS --topics PATTERN [flags]

Run it against the standby. Its brokers copy the matching topics, present and
future, with their offsets, times, transactions and group offsets, and the retries
and dead letters of their groups. The copies are read-only until a promotion.

  teralog mirror create dr --source east1:7400,east2:7400 --topics 'orders*' --rate 100MB
  teralog mirror create move --source kafka://k1:9092,k2:9092 --topics '*' --dry-run
`, out)
	dryRun := f.Bool("dry-run", false, "only report what would be copied, and what Teralog treats differently")
	readAll := f.Bool("read-all", false, "with --dry-run, read every record of a Kafka source")
	options, a := newMirrorFlags(f), f.announcer(in, notes)
	return f.run(ctx, args, 1, 1, func(c *client.Client, args []string) error {
		if !f.IsSet("source") || !f.IsSet("topics") {
			return usageError("--source and --topics are required")
		}
		spec := wire.MirrorSpec{Name: args[0], Groups: []string{"*"}, Codec: wire.Snappy}
		if _, err := options.apply(&spec); err != nil {
			return err
		}
		if *dryRun {
			return planMirror(ctx, f, c, spec, *readAll)
		}
		if *readAll {
			return usageError("--read-all needs --dry-run")
		}
		if spec.Failback {
			if err := a.confirmRemoval(ctx, quarantineAction, spec.Name); err != nil {
				return err
			}
		}
		if err := c.CreateMirror(ctx, spec); err != nil {
			if !spec.Access.TLS && wiretext.IsTLSOnly(err) {
				return fmt.Errorf("%w (add --source-tls-ca)", err)
			}
			return err
		}
		return f.report(map[string]any{"name": spec.Name, "created": true}, "created mirror %s; see `teralog mirror status %[1]s`", spec.Name)
	})
}

func mirrorAlter(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	f := newFlags("Usage: teralog mirror alter NAME [flags]\n\nChanges what the flags name. Any --source-* flag replaces all credentials and TLS\nsettings. Topics that are mirrored stay so until they are deleted.\n", out)
	options, a := newMirrorFlags(f), f.announcer(in, notes)
	return runOnNamed(ctx, f, args, (*client.Client).DescribeMirror, func(c *client.Client, m *wire.MirrorStatus) error {
		wasFailback := m.Spec.Failback
		setAccess, err := options.apply(&m.Spec)
		if err == nil && m.Spec.Failback && !wasFailback {
			err = a.confirmRemoval(ctx, quarantineAction, m.Spec.Name)
		}
		if err == nil {
			err = c.UpdateMirror(ctx, m.Spec, setAccess)
		}
		return reportMirror(f, m.Spec.Name, "altered", err)
	})
}

// Figures that are unknown are null.
type mirrorJSON struct {
	Name          string                `json:"name"`
	State         string                `json:"state"`
	Source        []string              `json:"source"`
	SourceCluster string                `json:"source_cluster"`
	Topics        []string              `json:"topics"`
	Groups        []string              `json:"groups"`
	Rate          int64                 `json:"rate"`
	Compression   string                `json:"compression"`
	Forced        bool                  `json:"forced"`
	LagRecords    *int64                `json:"lag_records"`
	LagSeconds    *float64              `json:"lag_seconds"`
	Error         string                `json:"error,omitempty"`
	Partitions    []mirrorPartitionJSON `json:"partitions"`
	ACLs          bool                  `json:"acls"`
	Cut           mirrorCutJSON         `json:"cut"`
}

type mirrorPartitionJSON struct {
	Topic      string   `json:"topic"`
	Partition  int32    `json:"partition"`
	End        *int64   `json:"end"`
	SourceEnd  *int64   `json:"source_end"`
	LagRecords *int64   `json:"lag_records"`
	LagSeconds *float64 `json:"lag_seconds"`
	Error      string   `json:"error,omitempty"`
	Promoted   bool     `json:"promoted"`
}

func valueOrUnknown[T any](v *T) any {
	if v == nil {
		return "unknown"
	}
	return *v
}

func newMirrorTable() *table {
	return newTable("MIRROR", "STATE", "SOURCE", "TOPICS", "PARTITIONS", "LAG", "LAG-SECONDS", "ERROR")
}

// formatMirror adds a row to summary, and returns the table of the partitions.
func formatMirror(m *wire.MirrorStatus, summary *table) (mirrorJSON, *table) {
	records, millis := m.Lag()
	s := m.Spec
	j := mirrorJSON{s.Name, m.State.String(), s.Source, m.SourceCluster.String(), s.Topics, s.Groups, s.Rate, s.Codec.String(), m.Forced,
		jsonFigure(records), jsonFigure(float64(millis) / 1000), m.Problem(), []mirrorPartitionJSON{}, s.ACLs, describeCut(m)}
	summary.row(j.Name, j.State, cmp.Or(strings.Join(s.Source, ","), "-"), strings.Join(s.Topics, ","), len(m.Partitions),
		valueOrUnknown(j.LagRecords), valueOrUnknown(j.LagSeconds), cmp.Or(j.Error, "-"))
	progress, ends := newTable("TOPIC", "PARTITION", "END", "SOURCE-END", "LAG", "LAG-SECONDS", "ERROR"), newTable("TOPIC", "PARTITION", "END")
	for _, p := range m.Partitions {
		k := mirrorPartitionJSON{p.Topic, p.ID.Partition, jsonFigure(int64(p.End)), jsonFigure(int64(p.SourceEnd)), nil, jsonFigure(float64(p.LagMillis) / 1000), p.Error, p.Forked}
		if p.End >= 0 && p.SourceEnd >= 0 {
			k.LagRecords = jsonFigure(int64(max(p.SourceEnd-p.End, 0)))
		}
		j.Partitions = append(j.Partitions, k)
		ends.row(k.Topic, k.Partition, valueOrUnknown(k.End))
		if p.Forked {
			progress.row(k.Topic, k.Partition, valueOrUnknown(k.End), "promoted", "-", "-", "-")
			continue
		}
		progress.row(k.Topic, k.Partition, valueOrUnknown(k.End), valueOrUnknown(k.SourceEnd), valueOrUnknown(k.LagRecords), valueOrUnknown(k.LagSeconds), cmp.Or(k.Error, "-"))
	}
	if m.State >= wire.MirrorPromoted {
		return j, ends
	}
	return j, progress
}

func mirrorList(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags("Usage: teralog mirror ls [flags]\n\nLists this cluster's mirrors. Those in the state \"remote\" belong to other clusters\nand copy compacted topics from this one.\n", out)
	return runOn(ctx, f, args, (*client.Client).ListMirrors, func(_ *client.Client, mirrors []wire.MirrorStatus) error {
		all, t := []mirrorJSON{}, newMirrorTable()
		for i := range mirrors {
			j, _ := formatMirror(&mirrors[i], t)
			all = append(all, j)
		}
		return f.print(all, t)
	})
}

func mirrorStatus(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags("Usage: teralog mirror status NAME [flags]\n\nShows how far each partition is copied or, after a promotion, where the source's\nrecords end. The cut is the moment on which a forced promotion lands.\n", out)
	return runOnNamed(ctx, f, args, (*client.Client).DescribeMirror, func(_ *client.Client, m *wire.MirrorStatus) error {
		summary := newMirrorTable()
		j, partitions := formatMirror(m, summary)
		return f.print(j, append([]*table{summary, partitions}, j.Cut.tables()...)...)
	})
}

func mirrorPause(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags("Usage: teralog mirror pause NAME [flags]\n\nStops copying. The source's retention goes on meanwhile.\n", out)
	return f.run(ctx, args, 1, 1, func(c *client.Client, args []string) error {
		return reportMirror(f, args[0], "paused", c.PauseMirror(ctx, args[0]))
	})
}

func mirrorResume(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	f := newFlags("Usage: teralog mirror resume NAME [flags]\n\nContinues a paused or failed mirror. For one that is draining, it cancels the\npromotion and makes the source writable again.\n", out)
	rewind := f.Bool("rewind", false, "in topics that have diverged, quarantine the records that the source has lost")
	a := f.announcer(in, notes)
	return f.run(ctx, args, 1, 1, func(c *client.Client, args []string) error {
		if *rewind {
			if err := a.confirmRemoval(ctx, quarantineAction, args[0]); err != nil {
				return err
			}
			return reportMirror(f, args[0], "resumed", c.Operator().Mirrors().Rewind(ctx, args[0]))
		}
		return reportMirror(f, args[0], "resumed", c.ResumeMirror(ctx, args[0]))
	})
}

func mirrorAcceptGaps(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags("Usage: teralog mirror accept-gaps NAME NUMBER [flags]\n\nAccepts the loss of records that Kafka deleted before they were copied, or that\ncannot be stored. The gaps and their NUMBER are in `teralog mirror status`.\nIt refuses if a gap has arisen or widened since.\n", out)
	return f.run(ctx, args, 2, 2, func(c *client.Client, args []string) error {
		number, err := strconv.ParseInt(args[1], 10, 64)
		if err != nil {
			return usageError("%q is not the number that `teralog mirror status` gives with the gaps", args[1])
		}
		if err := c.Operator().Mirrors().AcceptGaps(ctx, args[0], number); err != nil {
			return err
		}
		return f.report(map[string]any{"name": args[0], "accepted": true}, "accepted the gaps of mirror %s", args[0])
	})
}

func mirrorDelete(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	f := newFlags("Usage: teralog mirror delete NAME [flags]\n\nRemoves a mirror. Its topics stay and become writable. Failback needs the promoted\nmirror, so delete that only after the reverse mirror runs.\n", out)
	yes := f.Bool("yes", false, "do not ask")
	f.Alias("yes", "y")
	return f.run(ctx, args, 1, 1, func(c *client.Client, args []string) error {
		m, err := c.DescribeMirror(ctx, args[0])
		if err != nil {
			return err
		}
		if err := confirm(ctx, in, notes, *yes, "delete mirror "+args[0]+" and leave its topics writable", args[0], mirrorSummary(m)); err != nil {
			return err
		}
		return reportMirror(f, args[0], "deleted", c.DeleteMirror(ctx, args[0]))
	})
}

func mirrorSummary(m *wire.MirrorStatus) *table {
	t := newMirrorTable()
	formatMirror(m, t)
	return t
}

// confirmPromotion shows the mirror's lag, and what the promotion would lose or leave broken.
func confirmPromotion(ctx context.Context, c *client.Client, in io.Reader, notes io.Writer, m *wire.MirrorStatus, patterns []string, force bool) error {
	name := m.Spec.Name
	effects := []*table{mirrorSummary(m)}
	losses, warnings, err := c.Operator().Mirrors().CheckForcedPromotion(ctx, name)
	if err != nil { // which must not prevent a failover
		warnings = []string{"cannot check the promotion: " + err.Error()}
	}
	action := "promote mirror " + name
	if len(patterns) > 0 {
		action = fmt.Sprintf("promote the topics %s of mirror %s", printable(strings.Join(patterns, ",")), name)
	}
	if force {
		action += " without its source"
		warnings = append(losses, warnings...)
	}
	for _, text := range warnings {
		effects = append(effects, newTable("warning: "+printable(text)))
	}
	return confirm(ctx, in, notes, false, action, name, effects...)
}

func reportMirror(f *flags, name, did string, err error) error {
	if err != nil {
		return err
	}
	return f.report(map[string]any{"name": name, did: true}, "%s mirror %s", did, name)
}

func mirrorPromote(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	f := newFlags(`Usage: teralog mirror promote NAME --yes [--force] [--topics PATTERN] [flags]

Seals the source's topics, waits for their transactions, copies the rest, moves
their delayed records, and makes the copies writable. It refuses if something
cannot follow. It prints where each partition ends. Restart the clients against
this cluster afterwards.

With --force it does not need the source. Transactions, group offsets and delayed
records return to the cut that "mirror status" shows. Later records are kept where
that is safe, and otherwise quarantined.

A Kafka source cannot be sealed. Stop its clients first: the promotion refuses
unless its ends and group offsets stand still for 6 s.
`, out)
	var topics list
	f.Var(&topics, "topics", "of a Kafka source, promote only these topics; * and ? are wildcards")
	yes, force := f.Bool("yes", false, "do not ask"), f.Bool("force", false, "promote without the source")
	dryRun := f.Bool("dry-run", false, "only report what would block the promotion, be lost, or not work")
	noCut := f.Bool("no-cut", false, "with --force, keep every copied record, even parts of transactions, and no delayed ones")
	timeout := f.Duration("timeout", 10*time.Minute, "how long to wait; the promotion continues afterwards")
	f.Alias("yes", "y")
	return f.run(ctx, args, 1, 1, func(c *client.Client, args []string) error {
		name := args[0]
		m, err := c.DescribeMirror(ctx, name)
		if err != nil {
			return err
		}
		if *noCut && (!*force || *dryRun || f.IsSet("topics")) {
			return usageError("--no-cut needs --force, and excludes --dry-run and --topics")
		}
		if *dryRun {
			return planPromotion(ctx, f, c, name, splitPatterns(topics), *force)
		}
		if !*yes {
			if err := confirmPromotion(ctx, c, in, notes, m, splitPatterns(topics), *force); err != nil {
				return err
			}
		}
		limited, cancel := context.WithTimeout(ctx, *timeout)
		defer cancel()
		err = supervise(notes, func() error { return mirrorProblem(limited, c, name) }, func() (err error) {
			if f.IsSet("topics") {
				m, err = c.Operator().Mirrors().PromoteTopics(limited, name, splitPatterns(topics), *force)
			} else if *noCut {
				m, err = c.Operator().Mirrors().PromoteWithoutCut(limited, name)
			} else {
				m, err = c.PromoteMirror(limited, name, *force)
			}
			return err
		})
		if err != nil && limited.Err() != nil {
			err = fmt.Errorf("%w; the promotion may continue: see `teralog mirror status %s`, or cancel it with `teralog mirror resume %[2]s`", err, name)
		}
		if err != nil {
			return err
		}
		if m.State == wire.MirrorPromoted {
			fmt.Fprintf(notes, "promoted mirror %s\n", name)
		} else {
			fmt.Fprintf(notes, "promoted the topics; mirror %s continues with its others\n", name)
		}
		j, ends := formatMirror(m, newMirrorTable())
		if m.Spec.FromKafka() {
			if problem := m.Problem(); problem != "" {
				fmt.Fprintf(notes, "the mirror reports %q\n", problem)
			}
			fmt.Fprintf(notes, "Kafka still accepts writes; `teralog mirror verify %s` finds any that were left behind\n", name)
		} else if m.Forced {
			fmt.Fprintln(notes, "the source may have records beyond these ends; keep clients away from it")
			if left := j.Cut.Uncovered; len(left) > 0 {
				fmt.Fprintf(notes, "any pending delayed records and delayed retries of these topics stay there: %.500s\n", strings.Join(left, ", "))
			}
		}
		if !m.Forced {
			return f.print(j, ends)
		}
		return f.print(j, append([]*table{ends}, j.Cut.tables()...)...)
	})
}

func mirrorProblem(ctx context.Context, c *client.Client, name string) error {
	if m, err := c.DescribeMirror(ctx, name); err == nil && m.Problem() != "" {
		return errors.New(m.Problem())
	}
	return nil
}
