package kafka

import (
	"fmt"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// minSendfileBytes is the batch size from which three system calls per batch
// cost less than copying it.
const minSendfileBytes = 32 << 10

// A recordSet is one partition's stored batches in Kafka's format. Each needs a
// new header, so a range cannot go out by one sendfile. Large batches get a sendfile
// each; the rest are converted in memory, or while they are sent if memory is short.
type recordSet struct {
	file       wire.FileRange
	large      []largeBatch
	converted  []byte   // the other batches
	rest       *mem.Buf // holds converted; may be nil
	memory     *mem.Budget
	charged    int64                 // to memory, for rest
	streamed   bool                  // see loadStreamed
	size       int64                 // in Kafka's format
	basic      bool                  // for a basic reader; see gap
	hasRecords bool                  // not every batch is part of a gap
	end        wire.Offset           // after the last batch that is not
	aborted    []wire.AbortedTxn     // that overlap the set, ascending by Last
	scratch    [wire.HeaderSize]byte // for a header
}

type largeBatch struct {
	header   [wire.KafkaHeaderSize]byte
	after    int   // bytes of recordSet.converted that precede it
	off, len int64 // of its records in the file
}

// A systemFile is a reader that sendfile can take.
type systemFile interface{ SysFd() uintptr }

// load reads what is needed to send s.file. It leaves half of memory to readers whose
// responses cannot be streamed.
func (s *recordSet) load(memory *mem.Budget, buffers *mem.Pool, sendfile bool) error {
	_, isFile := s.file.R.(systemFile)
	sendfile = sendfile && isFile
	header := s.scratch[:]
	// A run of small batches is read in growing steps. So a lone one does not
	// cause a copy of the large ones after it, and many cost few reads.
	var run int64
	for off, end := s.file.Off, s.file.Off+s.file.Len; off < end; {
		step := end - off
		if sendfile && step >= minSendfileBytes {
			if err := s.readAt(header, off); err != nil {
				return err
			}
			b, err := s.parse(header, step)
			if err != nil {
				return err
			}
			size := int64(b.Len())
			if size >= minSendfileBytes {
				s.addLarge(b, off)
				off, run = off+size, 0
				continue
			}
			step = min(step, size+4*run)
		}
		if s.rest == nil {
			if memory.Used() > memory.Max()/2 || !memory.TryTake(end-off) {
				return s.loadStreamed()
			}
			s.memory, s.charged = memory, end-off
			s.rest = buffers.Get(int(end - off))
			s.converted = s.rest.B[:0]
		}
		in := s.rest.B[len(s.converted):][:step]
		if err := s.readAt(in, off); err != nil {
			return err
		}
		n, err := s.convert(in, end-off)
		if err != nil {
			return err
		}
		off, run = off+n, run+n
	}
	s.size += int64(len(s.converted))
	return nil
}

func (s *recordSet) addLarge(header wire.Batch, off int64) {
	size := int64(header.Len())
	b := largeBatch{after: len(s.converted), off: off + wire.HeaderSize, len: size - wire.HeaderSize}
	s.large = append(s.large, b)
	header.AppendKafkaHeader(s.large[len(s.large)-1].header[:0])
	s.size += size - headerGrowth
	s.hasRecords, s.end = true, header.NextOffset()
}

// adopt is load for stored batches in memory, which it converts in place. Readers do not share
// this work: it is a header and a move for each batch, and no pass over the records for their CRC.
func (s *recordSet) adopt(stored []byte) error {
	s.converted = stored[:0]
	n, err := s.convert(stored, int64(len(stored)))
	if err != nil || n < int64(len(stored)) {
		return wire.CodeCorrupt
	}
	s.size = int64(len(s.converted))
	return nil
}

// convert adds the whole batches of in to s.converted, which it follows in memory, and
// returns their stored size. in is the start of the left bytes of the set.
func (s *recordSet) convert(in []byte, left int64) (n int64, err error) {
	out, header, step := s.converted, s.scratch[:0], int64(len(in))
	for n+wire.HeaderSize <= step {
		b, err := s.parse(in[n:], left-n)
		if err != nil {
			return 0, err
		}
		if n+int64(b.Len()) > step {
			break
		}
		n += int64(b.Len())
		if b = s.outgoing(b, n == left); b != nil {
			out = append(append(out, b.AppendKafkaHeader(header)...), b[wire.HeaderSize:]...)
		}
	}
	if s.converted = out; n == 0 {
		return 0, wire.CodeCorrupt
	}
	return n, nil
}

// outgoing returns what the client gets for b: b, an empty batch or nil. Of gaps it gets at most
// the last batch of the set, in order to advance. The header of b suffices, except for a marker.
func (s *recordSet) outgoing(b wire.Batch, last bool) wire.Batch {
	switch {
	case !isGap(b, s.aborted):
		s.hasRecords, s.end = true, b.NextOffset()
		return b
	case last && s.basic:
		return b.AppendEmpty(nil, false)
	case last && (b.Count() > 0 || !s.hasRecords):
		return b
	}
	return nil
}

// parse checks a header, since the CRC of its Kafka form would hide damage.
func (s *recordSet) parse(buf []byte, left int64) (wire.Batch, error) {
	b, err := wire.ParseHeader(buf)
	if err != nil || int64(b.Len()) > left {
		return nil, wire.CodeCorrupt
	}
	return b, nil
}

func (s *recordSet) readAt(buf []byte, off int64) error {
	if n, err := s.file.R.ReadAt(buf, off); n < len(buf) {
		return fmt.Errorf("%w: %w", wire.CodeStorageError, err)
	}
	return nil
}

func (s *recordSet) release() {
	if s.file.Done != nil {
		s.file.Done()
	}
	if s.rest != nil {
		s.rest.Release()
		s.memory.Give(s.charged)
	}
	*s = recordSet{}
}
