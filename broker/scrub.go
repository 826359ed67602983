package broker

// A scrubReport is what the scrub of one data directory does. Times are in ms
// since 1970, 0 for never; bytes are exact counts.
type scrubReport struct {
	Dir        string `json:"dir"`
	Rate       int64  `json:"bytes_a_second"` // at most; 0: there is no scrub
	Began      int64  `json:"pass_began"`     // the pass that goes on, or went on last
	Ended      int64  `json:"pass_ended"`     // 0 while it goes on
	Read       int64  `json:"pass_bytes"`     // of it
	Passes     int64  `json:"passes"`         // ended since the start
	Unreadable int64  `json:"unreadable"`     // places the disk could not read since the start
}

// scrubs returns what the scrub of each directory does.
func (b *Broker) scrubs() []scrubReport {
	all := []scrubReport{}
	for _, d := range b.set.DirStats() {
		all = append(all, scrubReport{Dir: d.Dir.Path(), Rate: b.config.ScrubRate, Began: d.Scrub.Began, Ended: d.Scrub.Ended,
			Read: d.Scrub.Bytes, Passes: d.ScrubPasses, Unreadable: d.ScrubFailed})
	}
	return all
}
