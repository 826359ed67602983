package rpc

import (
	"fmt"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// CallLocal is Conn.GoBuf without a connection: it encodes req in its newest
// version and passes it to serve. done runs on the goroutine that responds.
func CallLocal(serve func(*Call), req, resp wire.Message, done func(*mem.Buf, error)) {
	v := req.API().MaxVersion()
	serve(NewCall(req.API(), v, req.AppendTo(nil, v), func(frame []byte, files []wire.FileRange) {
		if frame == nil {
			done(nil, nil)
			return
		}
		buf, err := JoinResponse(frame, files)
		if err == nil {
			if err = DecodeResponse(buf.B, resp, v); err != nil {
				buf.Release()
				buf = nil
			}
		}
		done(buf, err)
	}))
}

// JoinResponse copies the response of a call made by NewCall into one buffer,
// which the caller releases, and runs each range's Done. A range that cannot be
// read gives ErrConnLost, as it does on a connection.
func JoinResponse(frame []byte, files []wire.FileRange) (*mem.Buf, error) {
	size := len(frame)
	for i := range files {
		size += int(files[i].Len)
	}
	buf := socketless.Get(size)
	buf.B = buf.B[:size]
	rest := buf.B[copy(buf.B, frame):]
	var failure error
	for _, f := range files {
		if n, err := f.R.ReadAt(rest[:f.Len], f.Off); int64(n) < f.Len {
			failure = fmt.Errorf("%w: %w", wire.ErrConnLost, err)
		}
		rest = rest[f.Len:]
		f.Release()
	}
	if failure != nil {
		buf.Release()
		return nil, failure
	}
	return buf, nil
}

// DecodeResponse decodes a whole response frame into resp, which may alias it,
// or returns the *Error that the frame carries.
func DecodeResponse(frame []byte, resp wire.Message, v wire.Version) error {
	if len(frame) < responseLen {
		return fmt.Errorf("%w: response of %d bytes", wire.ErrCorrupt, len(frame))
	}
	x := exchange{resp: resp, version: v, head: parseResponseHeader(frame), body: frame[responseLen:]}
	return x.decode()
}
