package textfile

import (
	"fmt"
	"io"
	"os"
)

// maxBytes leaves space for many times a system's CAs.
const maxBytes = 16 << 20

// Read is os.ReadFile, but refuses a file of more than 16 MiB. The file may be a pipe.
func Read(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxBytes+1))
	if len(b) > maxBytes {
		return nil, fmt.Errorf("%s is larger than %d MiB; is it the right file?", path, maxBytes>>20)
	}
	return b, err
}
