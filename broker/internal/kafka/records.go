package kafka

import (
	"fmt"
	"io"
	"net"
	"runtime"
	"slices"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// minSendfileBytes is the batch size from which three system calls per batch
// cost less than copying it.
const minSendfileBytes = 32 << 10

// A recordSet is one partition's stored batches in Kafka's format. Each needs a
// new header, so a range cannot go out by one sendfile. Large batches at its
// start get a sendfile each; the rest is converted in memory.
type recordSet struct {
	file       wire.FileRange
	large      []largeBatch
	rest       *mem.Buf // may be nil
	size       int64    // in Kafka's format
	hasRecords bool     // not every batch is an empty one left by compaction
	hasZstd    bool
}

type largeBatch struct {
	header   []byte
	off, len int64 // of its records in the file
}

// A systemFile is a reader that sendfile can take.
type systemFile interface{ SysFd() uintptr }

// load reads what is needed to send s.file.
func (c *conn) load(s *recordSet) error {
	off, end := s.file.Off, s.file.Off+s.file.Len
	if _, ok := s.file.R.(systemFile); ok && c.files != nil {
		for buf := make([]byte, wire.HeaderSize); end-off >= minSendfileBytes; {
			if err := s.readAt(buf, off); err != nil {
				return err
			}
			b, err := s.parse(buf, end-off)
			if err != nil {
				return err
			}
			size := int64(b.Len())
			if size < minSendfileBytes {
				break
			}
			header := b.AppendKafkaHeader(make([]byte, 0, wire.KafkaHeaderSize))
			s.large = append(s.large, largeBatch{header, off + wire.HeaderSize, size - wire.HeaderSize})
			s.size, off = s.size+size-headerGrowth, off+size
		}
	}
	if off == end {
		return nil
	}
	if !c.tryCharge(end - off) {
		return errMemory
	}
	s.rest = c.buffers.Get(int(end - off))
	if err := s.readAt(s.rest.B, off); err != nil {
		return err
	}
	return s.convertRest()
}

// convertRest leaves out the batches that compaction emptied, which break some
// clients. If there are no others, the last stays so that the reader advances.
func (s *recordSet) convertRest() error {
	out, header := s.rest.B[:0], make([]byte, 0, wire.KafkaHeaderSize)
	for in := s.rest.B; len(in) > 0; {
		b, err := s.parse(in, int64(len(in)))
		if err != nil {
			return err
		}
		if in = in[len(b):]; b.Count() == 0 && (s.hasRecords || len(in) > 0) {
			continue
		}
		out = append(append(out, b.AppendKafkaHeader(header)...), b[wire.HeaderSize:]...)
	}
	s.rest.B = out
	s.size += int64(len(out))
	return nil
}

// parse checks a header, since the CRC of its Kafka form would hide damage.
func (s *recordSet) parse(buf []byte, left int64) (wire.Batch, error) {
	b, err := wire.ParseHeader(buf)
	if err != nil || int64(b.Len()) > left {
		return nil, wire.CodeCorrupt
	}
	s.hasRecords = s.hasRecords || b.Count() > 0
	s.hasZstd = s.hasZstd || b.Codec() == wire.Zstd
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
	}
	*s = recordSet{}
}

// send writes the encoder's frame with a record set at each splice.
func (c *conn) send(sets []*recordSet) error {
	if slices.ContainsFunc(sets, func(s *recordSet) bool { return len(s.large) > 0 }) {
		c.files.cork(true)
		defer c.files.cork(false)
	}
	var queued net.Buffers
	from := c.sentAhead
	c.sentAhead = 0
	for i, at := range c.encoder.Splices {
		s := sets[i]
		queued, from = append(queued, c.encoder.Bytes[from:at]), at
		for _, b := range s.large {
			queued = append(queued, b.header)
			if _, err := queued.WriteTo(c.socket); err != nil {
				return err
			}
			if err := c.sendFile(s.file.R, b.off, b.len); err != nil {
				return err
			}
		}
		if s.rest != nil {
			queued = append(queued, s.rest.B)
		}
	}
	if from < len(c.encoder.Bytes) {
		queued = append(queued, c.encoder.Bytes[from:])
	}
	_, err := queued.WriteTo(c.socket)
	return err
}

func (c *conn) sendFile(r io.ReaderAt, off, n int64) error {
	sent, err := c.files.send(r.(systemFile).SysFd(), off, n)
	runtime.KeepAlive(r)
	if err == nil && sent < n {
		_, err = io.CopyN(c.socket, io.NewSectionReader(r, off+sent, n-sent), n-sent)
	}
	return err
}
