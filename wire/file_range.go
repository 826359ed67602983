package wire

import "io"

// A FileRange is Len bytes at Off of R, sent as they are after the message of a response.
//
// If R also has a method SysFd() uintptr naming an open file of the system,
// the bytes go from the page cache to the socket by sendfile; otherwise they
// are copied through a pooled buffer. R must stay open, and its bytes in the
// range unchanged, until Done.
type FileRange struct {
	R        io.ReaderAt
	Off, Len int64
	Done     func() // called exactly once, on any goroutine, when R is no longer needed; may be nil
}

// Release runs Done the first time it is called.
func (f *FileRange) Release() {
	if f.Done != nil {
		f.Done()
		f.Done = nil
	}
}
