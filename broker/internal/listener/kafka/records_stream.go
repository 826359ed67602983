package kafka

import (
	"bufio"
	"fmt"
	"io"

	"github.com/teralog/teralog/wire"
)

// streamWindow is the size of each of the two buffers of a streamed record set.
const streamWindow = 32 << 10

// maxMarkerBytes bounds a stored transaction marker, which isGap needs whole.
const maxMarkerBytes = 256

// loadStreamed is load without memory for the records. It reads the file once for their
// size, and sendStreamed reads it again as fast as the client takes the response.
func (s *recordSet) loadStreamed() (err error) {
	*s = recordSet{file: s.file, basic: s.basic, aborted: s.aborted, streamed: true}
	s.size, err = s.convertTo(io.Discard)
	return err
}

func (s *recordSet) sendStreamed(w io.Writer) error {
	out := bufio.NewWriterSize(w, streamWindow)
	size, err := s.convertTo(out)
	if err != nil {
		return err
	}
	if size != s.size {
		return fmt.Errorf("the log changed while it was sent: %d bytes instead of %d", size, s.size)
	}
	return out.Flush()
}

// convertTo writes the batches that convert would keep, and returns their size.
func (s *recordSet) convertTo(w io.Writer) (size int64, _ error) {
	in := bufio.NewReaderSize(io.NewSectionReader(s.file.R, s.file.Off, s.file.Len), streamWindow)
	header := make([]byte, 0, wire.KafkaHeaderSize)
	for left := s.file.Len; left > 0; {
		stored, err := in.Peek(int(min(max(left, wire.HeaderSize), maxMarkerBytes)))
		if err != nil {
			return 0, fmt.Errorf("%w: %w", wire.CodeStorageError, err)
		}
		b, err := s.parse(stored, left)
		if err != nil {
			return 0, err
		}
		length, out := int64(b.Len()), io.Discard
		left -= length
		if b = s.outgoing(b, left == 0); b != nil {
			if _, err := w.Write(b.AppendKafkaHeader(header)); err != nil {
				return 0, err
			}
			size += int64(b.Len()) - headerGrowth
			if b.Len() > wire.HeaderSize {
				out = w
			}
		}
		in.Discard(wire.HeaderSize)
		if _, err := io.CopyN(out, in, length-wire.HeaderSize); err != nil {
			return 0, fmt.Errorf("%w: %w", wire.CodeStorageError, err)
		}
	}
	return size, nil
}
