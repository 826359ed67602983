package wire

// A Growth records that partitions were added to a topic, which changes the
// partition of most keys. Each existing partition began a new leader epoch then.
// Keys were routed the old way only before the start of that epoch, the fence.
type Growth struct {
	Epochs []Epoch // for each partition that existed, the first epoch after its fence
}

// Precedes reports whether the growth came before a partition's records of the
// given leader epoch.
func (g Growth) Precedes(partition int32, epoch Epoch) bool {
	return epoch != NoEpoch && (int(partition) >= len(g.Epochs) || epoch >= g.Epochs[partition])
}

func (*Growth) least() int { return 1 }

func (g *Growth) append(dst []byte) []byte { return append32s(dst, g.Epochs) }

func (g *Growth) decode(r *Reader) { g.Epochs = read32s(r, g.Epochs) }

func append32s[T ~int32](dst []byte, list []T) []byte {
	dst = AppendCount(dst, len(list))
	for _, v := range list {
		dst = Append32(dst, v)
	}
	return dst
}

// read32s reuses the memory of list.
func read32s[T ~int32](r *Reader, list []T) []T {
	n := arrayLen(r, 4)
	if n > cap(list) {
		list = make([]T, n)
	}
	list = list[:n]
	for i := range list {
		list[i] = T(r.I32())
	}
	return list
}
