package events

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
)

// A file carries events across restarts, one JSON line each. It is never synced,
// and its failures never affect requests.
//
// A clean stop ends it with the next sequence number. Without that line the next
// start skips crashGap numbers, which may have been used.
type file struct {
	fs    vfs.FS
	name  string
	f     vfs.File // nil until it could be opened
	size  int64    // bytes of valid lines
	saved uint64   // sequence number up to which nothing remains to be saved
}

// FileName is the file of saved events in the first data directory.
const FileName = "events.jsonl"

const (
	maxFileBytes = 2 << 20
	crashGap     = 256
)

// A savedLine is an event, or the trailer of a clean stop.
type savedLine struct {
	Seq  uint64
	Kind string
	Next uint64
}

// load fills the empty buffer e with the valid prefix of the file.
func (f *file) load(e *Buffer) error {
	text, err := f.read()
	if err != nil {
		return err
	}
	newest, next := uint64(0), uint64(1)
	for len(text) > 0 {
		line, rest, whole := bytes.Cut(text, []byte{'\n'})
		var v savedLine
		if !whole || len(line) > arenaBytes || json.Unmarshal(line, &v) != nil || v.Next == 0 && v.Seq <= newest {
			break
		}
		if v.Next > 0 {
			next = v.Next
			break
		}
		e.put(Event{Seq: v.Seq, JSON: string(line)}, e.stateOf(v.Kind))
		f.size += int64(len(line)) + 1
		newest, next = v.Seq, v.Seq+1+crashGap
		text = rest
	}
	e.last = next - 1
	f.saved, e.logged.seq = e.last, e.last
	return f.f.Truncate(f.size) // removes the trailer
}

func (f *file) read() (text []byte, err error) {
	if f.f, err = f.fs.Open(f.name, vfs.Create); err != nil {
		return nil, err
	}
	n, err := f.f.Size()
	if err != nil {
		return nil, err
	}
	text = make([]byte, min(n, maxFileBytes))
	if n, err := f.f.ReadAt(text, 0); err != nil && err != io.EOF {
		return text[:n], err
	}
	return text, nil
}

// save appends the new events. The next event closes the returned channel.
func (f *file) save(e *Buffer) (wake <-chan struct{}, err error) {
	for {
		found, _, wake := e.After(f.saved, readBatch)
		if wake != nil {
			return wake, nil
		}
		var text []byte
		for _, v := range found {
			text = append(append(text, v.JSON...), '\n')
		}
		if f.f == nil || f.size+int64(len(text)) > maxFileBytes {
			err = f.rewrite(e)
		} else if _, err = f.f.WriteAt(text, f.size); err == nil {
			f.size += int64(len(text))
			f.saved = found[len(found)-1].Seq
		}
		if err != nil {
			return nil, err
		}
	}
}

// rewrite replaces the file by the events in memory, or leaves it unchanged.
func (f *file) rewrite(e *Buffer) error {
	text, newest := e.Newest(maxFileBytes)
	if err := storage.ReplaceFile(f.fs, f.name, text); err != nil {
		return err
	}
	renewed, err := f.fs.Open(f.name, vfs.ReadWrite)
	if err != nil {
		return err
	}
	if f.f != nil {
		f.f.Close()
	}
	f.f, f.size, f.saved = renewed, int64(len(text)), newest
	return nil
}

// close saves the remaining events and writes the trailer.
func (f *file) close(e *Buffer) error {
	_, err := f.save(e)
	if f.f == nil {
		return err
	}
	if err == nil {
		_, err = f.f.WriteAt(fmt.Appendf(nil, "{\"next\":%d}\n", f.saved+1), f.size)
	}
	return errors.Join(err, f.f.Close())
}
