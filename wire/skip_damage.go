package wire

// SkipDamageRequest asks the leader of a coordinator shard to give up the
// damaged records of its log that no replica can supply.
type SkipDamageRequest struct {
	Kind         CoordinatorKind
	Shard        int32
	ValidateOnly bool
}

// SkipDamageResponse lists the offsets that were given up, or would be.
type SkipDamageResponse struct {
	Lost []OffsetRange // ascending
}

// An OffsetRange is the offsets from From up to, but not including, To.
type OffsetRange struct{ From, To Offset }

func (*SkipDamageRequest) API() API { return APISkipDamage }

func (m *SkipDamageRequest) AppendTo(dst []byte, _ Version) []byte {
	return AppendBool(Append32(Append8(dst, m.Kind), m.Shard), m.ValidateOnly)
}

func (m *SkipDamageRequest) Decode(r *Reader, _ Version) {
	*m = SkipDamageRequest{CoordinatorKind(r.U8()), r.I32(), r.Bool()}
	if m.Kind > DelayCoordinator {
		r.Failf("coordinator %s", m.Kind)
	}
}

func (*SkipDamageResponse) API() API { return APISkipDamage }

func (m *SkipDamageResponse) AppendTo(dst []byte, _ Version) []byte { return appendSlice(dst, m.Lost) }

func (m *SkipDamageResponse) Decode(r *Reader, _ Version) { m.Lost = readSlice(r, m.Lost) }

func (*OffsetRange) least() int { return 16 }

func (o *OffsetRange) append(dst []byte) []byte { return Append64(Append64(dst, o.From), o.To) }

func (o *OffsetRange) decode(r *Reader) { o.From, o.To = Offset(r.I64()), Offset(r.I64()) }
