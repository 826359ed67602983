package monitor

import (
	"slices"

	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/storage"
)

// maxRecovered bounds each list in a Recovery.
const maxRecovered = 1000

// A Recovery reports what the last start did, and what is damaged or offline
// now.
type Recovery struct {
	Took        string                `json:"took"`
	Directories []recoveredDir        `json:"directories"`
	Touched     int                   `json:"touched"` // partitions that needed recovery
	Partitions  []RecoveredLog        `json:"partitions"`
	Damaged     int                   `json:"damaged"`
	Damage      []damagedRange        `json:"damage"`
	Offline     []node.OfflineReplica `json:"offline"`
	Scrubs      []scrubReport         `json:"scrubs"`
	Notes       []string              `json:"notes"`
}

type recoveredDir struct {
	Path     string `json:"path"`
	Start    uint64 `json:"start"`
	Clean    bool   `json:"clean"`
	SameBoot bool   `json:"same_boot"`
	Epochs   bool   `json:"new_epochs"`
	Error    string `json:"error,omitempty"`
}

// A RecoveredLog is a storage.RecoveryReport.
type RecoveredLog struct {
	Topic      string         `json:"topic"`
	Partition  int32          `json:"partition"`
	Start      int64          `json:"start"`
	End        int64          `json:"end"`
	Point      int64          `json:"recovery_point"`
	Scanned    int64          `json:"scanned_bytes"`
	Cut        int64          `json:"cut_bytes"`
	CutAt      int64          `json:"cut_at"`
	CutBatches int            `json:"cut_batches"`
	Zeros      int64          `json:"zero_bytes"`
	Reason     string         `json:"reason,omitempty"`
	Kept       []string       `json:"quarantined,omitempty"`
	Lost       int64          `json:"lost_below"` // durable offsets below it are missing; 0: none
	Damaged    []offsetsRange `json:"damaged,omitempty"`
	Rebuilt    []string       `json:"rebuilt,omitempty"`
}

type offsetsRange struct {
	From int64 `json:"from"`
	To   int64 `json:"to"` // exclusive
}

type damagedRange struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	offsetsRange
}

// Recovery returns the response of /recovery.
func (rp *Reporter) Recovery() *Recovery {
	p := &Recovery{
		Took: rp.StartTook.String(), Partitions: []RecoveredLog{}, Damage: []damagedRange{},
		Offline: rp.Node.Offline(), Scrubs: rp.scrubs(), Notes: rp.Node.Reconciler().Notes(),
	}
	p.Offline = append([]node.OfflineReplica{}, p.Offline[:min(len(p.Offline), maxRecovered)]...)
	p.Notes = append([]string{}, p.Notes[:min(len(p.Notes), maxRecovered)]...)
	for _, dir := range rp.Node.Dirs().Status() {
		path, d := dir.Path, dir.Open
		row := recoveredDir{Path: path}
		if err := dir.Err; err != nil {
			row.Error = err.Error()
		}
		if d != nil {
			s := d.Start()
			row.Start, row.Clean, row.SameBoot, row.Epochs = s.Number, s.Clean, s.SameBoot, !s.Clean
		}
		p.Directories = append(p.Directories, row)
	}
	for _, at := range rp.Node.Set().Partitions() {
		if found := at.Recovery(); found.Topic != "" && found.Touched() {
			if p.Touched++; p.Touched <= maxRecovered {
				p.Partitions = append(p.Partitions, newRecoveredLog(found))
			}
		}
		for _, d := range at.View().Log.Damage() {
			if p.Damaged++; p.Damaged <= maxRecovered {
				p.Damage = append(p.Damage, damagedRange{at.Topic(), at.ID().Partition, offsetsRange{int64(d.From), int64(d.To)}})
			}
		}
	}
	return p
}

func newRecoveredLog(r storage.RecoveryReport) RecoveredLog {
	row := RecoveredLog{
		Topic: r.Topic, Partition: r.ID.Partition, Start: int64(r.Start), End: int64(r.End), Point: int64(r.Point),
		Scanned: r.Scanned, Cut: r.Cut, CutAt: int64(r.CutAt), CutBatches: r.CutBatches, Zeros: r.Zeros, Reason: r.Reason,
		Kept: slices.Clone(r.Kept), Lost: int64(r.Lost), Rebuilt: slices.Clone(r.Rebuilt),
	}
	for _, d := range r.Damaged {
		row.Damaged = append(row.Damaged, offsetsRange{int64(d.From), int64(d.To)})
	}
	return row
}

// A scrubReport is the progress of one directory's scrub. Times are Unix
// milliseconds, or 0.
type scrubReport struct {
	Dir        string `json:"dir"`
	Rate       int64  `json:"bytes_a_second"`
	Began      int64  `json:"pass_began"`
	Ended      int64  `json:"pass_ended"`
	Read       int64  `json:"pass_bytes"`
	Passes     int64  `json:"passes"`
	Unreadable int64  `json:"unreadable"`
}

func (rp *Reporter) scrubs() []scrubReport {
	all := []scrubReport{}
	for _, d := range rp.Node.Set().DirStats() {
		all = append(all, scrubReport{Dir: d.Dir.Path(), Rate: rp.ScrubRate(), Began: d.Scrub.Began, Ended: d.Scrub.Ended,
			Read: d.Scrub.Bytes, Passes: d.ScrubPasses, Unreadable: d.ScrubFailed})
	}
	return all
}
