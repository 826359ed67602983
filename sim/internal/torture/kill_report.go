package torture

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/teralog/teralog/sim/internal/output"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
)

// verify says whether all was well.
func (k *killRun) verify() error {
	_, errs := k.h.finish()
	if k.h.counts.acked == 0 {
		errs = append(errs, errors.New("no record was acknowledged"))
	}
	tried := 0
	for _, v := range k.all {
		tried += v.met + v.missed
	}
	for i := range crashPoints {
		met, missed := k.visits(&crashPoints[i])
		// A short run need not come everywhere, but where it tried it must.
		if met == 0 && (missed > 1 || tried >= len(crashPoints)*5/4) {
			errs = append(errs, fmt.Errorf("no broker died at %q, in %d tries", crashPoints[i].name, missed))
		}
	}
	_, err := checkLog(k.log(), 0)
	errs = append(errs, err)
	var said strings.Builder
	damaged, err := storage.VerifyPath(&said, vfs.OS(), k.data())
	if damaged > 0 {
		err = fmt.Errorf("%d damaged places\n%s", damaged, &said)
	}
	return errors.Join(append(errs, err)...)
}

// visits counts how often brokers died at a place, and were to but did not.
func (k *killRun) visits(p *crashPoint) (met, missed int) {
	for _, v := range k.all {
		if v.crashPoint == p {
			met += v.met
			missed += v.missed
		}
	}
	return met, missed
}

// A killReport is the outcome of `teralog sim kill`.
type killReport struct {
	Seed        uint64         `json:"seed"`
	Seconds     float64        `json:"seconds"`
	CrashPoints []crashCounts  `json:"crash_points"`
	Kills       map[string]int `json:"random_kills"` // by what the broker was doing
	Sent        int64          `json:"sent"`
	Acked       int64          `json:"acknowledged"`
	Failed      int64          `json:"failed"`
	Doubtful    int64          `json:"in_doubt"`
	Bytes       int64          `json:"bytes"`
	Read        int64          `json:"read"`
	OutOfRange  int64          `json:"retention_jumps"`
	Created     int64          `json:"topics_created"`
	Deleted     int64          `json:"topics_deleted"`
	LookUps     int            `json:"time_lookups"`
	Verdict     string         `json:"verdict"`
}

type crashCounts struct {
	Name   string         `json:"name"`
	Kills  map[string]int `json:"kills"` // by moment
	Missed int            `json:"missed"`
}

func (k *killRun) summarize(err error) *killReport {
	k.h.mu.Lock()
	defer k.h.mu.Unlock()
	c := &k.h.counts
	r := &killReport{Seed: k.seed, Seconds: k.took.Seconds(), Kills: k.kills,
		Sent: c.sent, Acked: c.acked, Failed: c.failed, Doubtful: c.doubtful, Bytes: c.bytes, Read: c.read,
		OutOfRange: c.outOfRange, Created: c.created, Deleted: c.deleted, LookUps: k.ups, Verdict: output.Verdict(err)}
	for i := range crashPoints {
		counts := crashCounts{Name: crashPoints[i].name, Kills: map[string]int{}}
		for _, v := range k.all {
			if v.crashPoint == &crashPoints[i] {
				counts.Kills[v.moment] += v.met
				counts.Missed += v.missed
			}
		}
		r.CrashPoints = append(r.CrashPoints, counts)
	}
	return r
}

func (r *killReport) print(out io.Writer) {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "KILLED\tBEFORE\tAMID\tAFTER\tMISSED")
	for _, c := range r.CrashPoints {
		amid := "-"
		if n, possible := c.Kills["amid"]; possible {
			amid = fmt.Sprint(n)
		}
		fmt.Fprintf(w, "%s\t%d\t%s\t%d\t%d\n", c.Name, c.Kills["before"], amid, c.Kills["after"], c.Missed)
	}
	w.Flush()
	for _, at := range []string{"at work", "at its start", "at its stop", "not: it stopped in time"} {
		fmt.Fprintf(out, "killed %s: %d\n", at, r.Kills[at])
	}
	fmt.Fprintf(out, "%.1f s; records: %d sent (%.0f MB), %d acknowledged, %d failed, %d in doubt; %d read by followers, %d jumps over what retention deleted\n",
		r.Seconds, r.Sent, float64(r.Bytes)/1e6, r.Acked, r.Failed, r.Doubtful, r.Read, r.OutOfRange)
	fmt.Fprintf(out, "topics: %d created, %d deleted; %d look-ups by time matched a full scan\n", r.Created, r.Deleted, r.LookUps)
}
