package bench

import (
	"context"
	"io"

	"github.com/teralog/teralog/bench/internal/loadgen"
)

// A Display shows the progress of a run: a line a second, on a terminal with a bar below.
type Display struct{ d loadgen.Display }

// NewDisplay returns a display on w; a quiet one shows nothing.
func NewDisplay(w io.Writer, quiet bool) *Display { return &Display{*loadgen.NewDisplay(w, quiet)} }

// Say writes a line.
func (d *Display) Say(format string, args ...any) { d.d.Say(format, args...) }

// Bar draws how far the run is, 0 to 1, over the last bar; on a terminal only.
func (d *Display) Bar(name string, done float64) { d.d.Bar(name, done) }

// Clear removes the bar.
func (d *Display) Clear() { d.d.Clear() }

// ReadPage reads the metrics of the broker whose HTTP address is addr. It returns each
// metric's sum over its labels.
func ReadPage(ctx context.Context, addr string) (map[string]float64, error) {
	return loadgen.ReadPage(ctx, addr)
}
