package inject

import (
	"context"
	"slices"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/internal/api/fault"
	"github.com/teralog/teralog/wire"
)

// Serve serves a request of a fault.Cluster.
func (s *Service) Serve(_ *admission.Caller, req fault.Request, done func(fault.Status, error)) {
	go func() {
		ctx, cancel := context.WithTimeout(s.ctx, requestTimeout)
		defer cancel()
		err := s.serve(ctx, req)
		status := s.status()
		if err == nil && req.Op == fault.OpRelease {
			status.Delays, err = s.release(ctx, req.Millis)
		}
		done(status, err)
	}()
}

func (s *Service) serve(ctx context.Context, req fault.Request) error {
	if req.Op == fault.OpKill {
		s.host.Kill()
		return nil
	}
	if err := s.catchUp(ctx); err != nil {
		return err
	}
	switch req.Op {
	case fault.OpStatus:
		return s.recordFired(ctx)
	case fault.OpAdd:
		return s.add(ctx, fault.Fault{Kind: req.Fault.Kind, Name: req.Fault.Name, Rate: req.Fault.Rate, Token: req.Token})
	case fault.OpClear:
		return s.update(ctx, func(state *fault.State) error {
			state.Clear()
			return nil
		})
	case fault.OpAdvance:
		if err := s.awaitMarkers(ctx); err != nil {
			return err
		}
		return s.update(ctx, func(state *fault.State) error { return state.MoveClock(req.Millis, s.node.Now().Wall, req.Token) })
	case fault.OpResetClock:
		return s.update(ctx, func(state *fault.State) error {
			return state.MoveClock(-state.Ahead().Milliseconds(), s.node.Now().Wall, req.Token)
		})
	case fault.OpRelease:
		return nil
	case fault.OpRestart:
		return s.host.Restart(req.Node)
	}
	return wire.Errorf(wire.CodeInvalidRequest, "unknown operation %.40q", req.Op)
}

func (s *Service) add(ctx context.Context, f fault.Fault) (err error) {
	if err := f.Check(); err != nil || s.state.Load().AddedBy(f.Token) != nil {
		return err
	}
	if f.OnGroup() {
		f.Generation, err = await(ctx, func(done func(int32, error)) {
			s.Coordinators.Groups.Disrupt(f.Name, f.Kind == fault.ExpireSessions, done)
		})
		if err != nil {
			return nil // another broker coordinates it, or it is not stable; the caller asks until f is added
		}
	}
	return s.update(ctx, func(state *fault.State) error { return state.Add(f) })
}

// recordFired stores which faults have fired on this broker. Lost commits store that themselves.
func (s *Service) recordFired(ctx context.Context) error {
	var fired []int
	for _, f := range s.state.Load().Faults {
		if f.Pending() && (s.throttled(f.ID) || f.OnGroup() && s.rebalanced(ctx, f)) {
			fired = append(fired, f.ID)
		}
	}
	if len(fired) == 0 {
		return nil
	}
	return s.update(ctx, func(state *fault.State) error {
		for i, f := range state.Faults {
			if slices.Contains(fired, f.ID) {
				state.Faults[i].FiredBy = f.Token
			}
		}
		return nil
	})
}

// rebalanced reports whether this broker coordinates f's group, and that has settled since f.
func (s *Service) rebalanced(ctx context.Context, f fault.Fault) bool {
	g, err := await(ctx, func(done func(*wire.GroupDescription, error)) { s.Coordinators.Groups.Describe(f.Name, done) })
	if err != nil {
		return false
	}
	return g.State == wire.GroupStable && g.Generation > f.Generation || // a new coordinator has no history
		slices.ContainsFunc(g.Rebalances, func(r wire.GroupRebalance) bool { return r.Generation > f.Generation })
}

func (s *Service) status() fault.Status {
	image := s.node.Image()
	status := fault.Status{State: *s.state.Load(), Wall: s.node.Now().Wall, Voters: s.node.Coord().Voters(), Epochs: map[wire.NodeID]int64{}}
	for _, b := range image.Brokers() {
		if b.Active() {
			status.Live, status.Epochs[b.Node] = append(status.Live, b.Node), b.Epoch
		} else {
			status.Down = append(status.Down, b.Node)
		}
	}
	for t := range image.AllTopics() {
		for _, p := range t.States {
			for _, r := range p.Replicas {
				if p.Leader != wire.NoNode && !t.Trashed() && image.Broker(r).Active() && !slices.Contains(p.ISR, r) {
					status.Lagging++
				}
			}
		}
	}
	return status
}
