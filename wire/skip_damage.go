package wire

// SkipDamageRequest asks the leader of a coordinator shard to give up the
// damaged records of its log that no replica can supply.
//
//wire:api 66 memory=1
type SkipDamageRequest struct {
	Kind         CoordinatorKind
	Shard        int32
	ValidateOnly bool
}

func (m *SkipDamageRequest) check(r *Reader) {
	if m.Kind > MirrorCoordinator {
		r.Failf("coordinator %s", m.Kind)
	}
}

// SkipDamageResponse lists the offsets that were given up, or would be.
type SkipDamageResponse struct {
	Lost []OffsetRange // ascending
}

// An OffsetRange is the offsets from From up to, but not including, To.
type OffsetRange struct{ From, To Offset }
