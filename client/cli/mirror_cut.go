package cli

import (
	"cmp"
	"fmt"
	"time"

	"github.com/teralog/teralog/wire"
)

type mirrorCutJSON struct {
	Time        *time.Time        `json:"time"` // null, like the age, if there is no cut
	AgeSeconds  *float64          `json:"age_seconds"`
	Delays      int64             `json:"delayed_records"`
	Uncovered   []string          `json:"uncovered_topics"`
	Quarantined []quarantinedJSON `json:"quarantined"`
	Error       string            `json:"error,omitempty"`
}

type quarantinedJSON struct {
	Topic     string      `json:"topic"`
	Partition int32       `json:"partition"`
	From      wire.Offset `json:"from"`
	To        wire.Offset `json:"to"` // exclusive
}

func describeCut(m *wire.MirrorStatus) mirrorCutJSON {
	j := mirrorCutJSON{Uncovered: []string{}, Quarantined: []quarantinedJSON{}, Error: m.Cut.Error}
	if m.Cut.Time != 0 {
		j.Time, j.AgeSeconds = new(time.UnixMilli(m.Cut.Time).UTC()), new(float64(m.Cut.AgeMillis)/1000)
	}
	topics := map[string]wire.MirrorCutTopic{}
	for _, t := range m.Cut.Topics {
		topics[t.Name] = t
		j.Delays += max(t.Delays, 0)
	}
	for _, p := range m.Partitions {
		t, n := topics[p.Topic], p.ID.Partition
		if n == 0 && (t.Time == 0 || t.Delays < 0) {
			j.Uncovered = append(j.Uncovered, p.Topic)
		}
		if p.Forked && int(n) < len(t.CopyEnds) && p.End < t.CopyEnds[n] {
			j.Quarantined = append(j.Quarantined, quarantinedJSON{p.Topic, n, p.End, t.CopyEnds[n]})
		}
	}
	return j
}

// tables returns none for a mirror that takes no cuts.
func (j mirrorCutJSON) tables() []*table {
	summary := newTable("CUT", "AGE-SECONDS", "DELAYED-RECORDS", "UNCOVERED-TOPICS", "ERROR")
	switch {
	case j.Time != nil:
		summary.row(j.Time.Format(time.RFC3339Nano), *j.AgeSeconds, j.Delays, len(j.Uncovered), cmp.Or(j.Error, "-"))
	case j.Error != "":
		summary.row("none", "-", "-", len(j.Uncovered), j.Error)
	default:
		return nil
	}
	if len(j.Quarantined) == 0 {
		return []*table{summary}
	}
	quarantined := newTable("QUARANTINED", "FIRST", "LAST")
	for _, q := range j.Quarantined {
		quarantined.row(fmt.Sprint(q.Topic, "/", q.Partition), q.From, q.To-1)
	}
	return []*table{summary, quarantined}
}
