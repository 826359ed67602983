// Package disksearch finds a text in all files of a simulated disk, also inside compressed batches.
package disksearch

import (
	"bytes"
	"math"
	"path"

	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// Holders returns the files of a disk that hold a text. The disk may be in use.
func Holders(disk *vfs.MemFS, text string) (names []string) {
	Walk(disk, func(name string, content []byte) {
		if bytes.Contains(content, []byte(text)) {
			names = append(names, name)
		}
	})
	return names
}

// Walk calls visit for each file of a copy of disk. The content is followed by the keys, values and headers of the compressed batches in it.
func Walk(disk *vfs.MemFS, visit func(name string, content []byte)) {
	walk(disk.Clone(), "/", visit)
}

func walk(disk *vfs.MemFS, dir string, visit func(string, []byte)) {
	for _, e := range must(disk.ReadDir(dir)) {
		name := path.Join(dir, e.Name)
		if e.Dir {
			walk(disk, name, visit)
			continue
		}
		f := must(disk.Open(name, vfs.ReadWrite))
		data := make([]byte, must(f.Size()))
		n, _ := f.ReadAt(data, 0) // an injected fault hides the rest from brokers too
		f.Close()
		visit(name, appendDecompressed(data[:n]))
	}
}

// appendDecompressed looks for batches at every position, since journals and objects have other bytes between them.
func appendDecompressed(data []byte) []byte {
	d := wire.Decoder{MaxRecords: math.MaxInt32}
	defer d.Release()
	for rest := data; ; rest = rest[1:] {
		at := bytes.Index(rest, []byte(wire.Magic))
		if at < 0 {
			return data
		}
		rest = rest[at:]
		for b, err := range wire.Batches(rest) {
			if err == nil && b.Codec() != wire.None && b.Verify() == nil {
				_ = b.Records(&d, func(r *wire.Record) error { // what cannot be decoded cannot be read
					data = append(append(data, r.Key...), r.Value...)
					for _, h := range r.Headers {
						data = append(data, h.Value...)
					}
					return nil
				})
			}
			break
		}
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
