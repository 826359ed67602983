package rpc

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc/transport"
)

// Frames, as doc.go draws them: a size that counts what follows it, a header,
// and a body.
const (
	sizeLen     = transport.SizeLen
	requestLen  = 16 // size and request header
	responseLen = 16 // size and response header
)

// MaxFrame is the greatest size a request frame may claim after Hello, in
// bytes, inclusive; before Hello it is maxHelloFrame.
const (
	MaxFrame      = 16 << 20
	maxHelloFrame = 16 << 10
)

// A requestHeader is what stands before a request's body.
type requestHeader struct {
	api         wire.API
	version     wire.Version
	correlation uint32
	flags       uint32
}

// putRequestHeader fills in the header of a request whose first part is frame
// and which rest bytes from elsewhere follow.
func putRequestHeader(frame []byte, h requestHeader, rest int) {
	le := binary.LittleEndian
	le.PutUint32(frame, uint32(len(frame)-sizeLen+rest))
	le.PutUint16(frame[4:], uint16(h.api))
	le.PutUint16(frame[6:], uint16(h.version))
	putCorrelation(frame, h.correlation)
	le.PutUint32(frame[12:], h.flags)
}

func putCorrelation(frame []byte, id uint32) { binary.LittleEndian.PutUint32(frame[8:], id) }

func parseRequestHeader(frame []byte) requestHeader {
	le := binary.LittleEndian
	return requestHeader{
		api:         wire.API(le.Uint16(frame[4:])),
		version:     wire.Version(le.Uint16(frame[6:])),
		correlation: le.Uint32(frame[8:]),
		flags:       le.Uint32(frame[12:]),
	}
}

// A responseHeader is what stands before a response's body.
type responseHeader struct {
	correlation uint32
	code        wire.Code
	throttle    time.Duration // sent in whole milliseconds, rounded up
}

// putResponseHeader fills in the header of a response whose first part is
// frame and which files bytes from elsewhere follow.
func putResponseHeader(frame []byte, h responseHeader, files int64) {
	le := binary.LittleEndian
	size := int64(len(frame)-sizeLen) + files
	if size > maxResponse {
		panic(fmt.Sprintf("BUG: response of %d bytes, the format ends at %d", size, maxResponse))
	}
	millis := (h.throttle + time.Millisecond - 1) / time.Millisecond
	le.PutUint32(frame, uint32(size))
	le.PutUint32(frame[4:], h.correlation)
	le.PutUint16(frame[8:], uint16(h.code))
	le.PutUint16(frame[10:], 0)
	le.PutUint32(frame[12:], uint32(max(0, min(millis, 1<<31-1))))
}

// maxResponse is the greatest size of a response frame that the format allows.
// A client usually sets a lower limit.
const maxResponse = 1<<31 - 1

func parseResponseHeader(frame []byte) responseHeader {
	le := binary.LittleEndian
	return responseHeader{
		correlation: le.Uint32(frame[4:]),
		code:        wire.Code(le.Uint16(frame[8:])),
		throttle:    time.Duration(le.Uint32(frame[12:])) * time.Millisecond,
	}
}
