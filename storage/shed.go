package storage

// Left alone, a log fills all memory with what it wrote, and from then on each new page
// is one that the kernel has to take from somebody: in bursts, on the processors that
// serve producers. A virtual machine pays its host, too, for each page that it has not
// used lately. A log that lets go of its old pages as it goes writes to the same few
// again and again.

// shed drops from the page cache what lies before the newest Options.CacheBytes of v,
// all of which is durable. It drops no byte twice, nor any of a segment that was sealed
// when the log was opened: what is there, readers have brought. Several may be about it at
// once.
func (l *Log) shed(v *View) {
	keep := l.home.options.Load().CacheBytes
	if keep <= 0 {
		return
	}
	for i := len(v.sealed); i >= 0; i-- {
		s, x := v.picture(i)
		from, to := s.shed.Load(), x.size
		if keep > 0 {
			to = (x.size - keep) / folioBytes * folioBytes
		} else if from >= to {
			return // and so are all before it
		}
		keep -= x.size
		if from < to && s.shed.CompareAndSwap(from, to) {
			s.sound.left(from, to, to)
			l.home.drop(stretch{s, span{from, to}})
		}
	}
}
