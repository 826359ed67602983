package liveness

import "github.com/teralog/teralog/wire"

// Hears reports whether the process that is registered as node responds to heartbeats.
func (d *Detector) Hears(node wire.NodeID) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := d.view.session(node)
	return s != nil && (s.recent() || s.resting) && s.report.Incarnation == s.Incarnation
}
