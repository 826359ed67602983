package suite

// A Row is one figure of one workload beside the baseline of the machine, or
// beside the workload that it is compared with.
type Row struct {
	Section  string `json:"section"`
	Workload string `json:"workload"` // what was done, and which figure of it this is
	Unit     string `json:"unit"`     // of baseline and engine, and of floor and target if there is no baseline
	Higher   bool   `json:"higher_is_better"`

	Limit  *float64 `json:"limit"`  // median; null: the figure stands for itself
	Engine *float64 `json:"engine"` // median; null: not measured
	Ratio  *float64 `json:"ratio"`  // median over the pairs of engine over baseline
	Spread *Spread  `json:"spread"` // of what floor and target are of
	Floor  float64  `json:"floor"`  // of the ratio; without a baseline, and of a time that must be kept, of the engine
	Aim    float64  `json:"aim"`

	Against  string   `json:"against"`  // what the baseline is
	Standing Standing `json:"standing"` // of the median
	Why      string   `json:"why"`      // it was not measured, or what to mind
	Pairs    []Pair   `json:"pairs"`    // as they were measured, in turn
	Command  string   `json:"command"`  // of the engine
}

// A Pair is what one turn measured.
type Pair struct {
	Limit     *float64   `json:"limit"`
	Engine    float64    `json:"engine"`
	Intervals []Interval `json:"intervals,omitempty"` // of the engine, where the figure has a course
}

// A Standing says how a figure does against floor and target.
type Standing string

// The standings.
const (
	MeetsAim    Standing = "meets aim"
	MeetsFloor  Standing = "meets floor"
	BelowFloor  Standing = "below floor"
	NotMeasured Standing = "not measured"
	NotJudged   Standing = "not judged" // so little was done that it says nothing
)
