package objstore

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"io"

	"github.com/teralog/teralog/wire"
)

// An encrypted object is a sequence of frames. Each but the last holds frameData bytes, and
// the last holds fewer, possibly none.
//
//	| salt 16 | data, by AES-256-GCM | tag 16 |
//
// The salt is random for each write. The object's key is derived from it, the master key and
// the object's name. A frame's nonce is its number and whether it is the last. So a frame is
// valid only at its place in its object, and the length is authenticated. Every frame repeats
// the salt, so that a ranged read needs no second request.
const (
	saltBytes     = 16
	frameOverhead = saltBytes + 16
	frameData     = 16 << 10
	frameBytes    = frameData + frameOverhead
)

// ErrAltered says that an encrypted object is not what was written under its name.
// It wraps wire.ErrCorrupt.
var ErrAltered = fmt.Errorf("%w: the object fails authentication, so it was altered, truncated or swapped", wire.ErrCorrupt)

// plainSize returns the size of the data in an encrypted object.
func plainSize(stored int64) int64 {
	return stored/frameBytes*frameData + max(stored%frameBytes-frameOverhead, 0)
}

// A frameCipher encrypts or decrypts the frames of one write of one object.
type frameCipher struct {
	salt  [saltBytes]byte
	aead  cipher.AEAD
	nonce [12]byte
}

func newFrameCipher(k masterKey, name string, salt [saltBytes]byte) *frameCipher {
	c := &frameCipher{salt: salt}
	block, err := aes.NewCipher(k.derive(salt[:], "teralog object "+name))
	if err == nil {
		c.aead, err = cipher.NewGCM(block)
	}
	if err != nil {
		panic(fmt.Sprintf("BUG: set up AES-GCM: %v", err))
	}
	return c
}

func (c *frameCipher) nonceOf(number int64, last bool) []byte {
	binary.BigEndian.PutUint64(c.nonce[:], uint64(number))
	c.nonce[len(c.nonce)-1] = 0
	if last {
		c.nonce[len(c.nonce)-1] = 1
	}
	return c.nonce[:]
}

// fill is io.ReadFull, except that the end of r is no error. It thus tells an object that
// ends from a connection that breaks with io.ErrUnexpectedEOF.
func fill(r io.Reader, p []byte) (n int, err error) {
	for n < len(p) && err == nil {
		var k int
		k, err = r.Read(p[n:])
		n += k
	}
	if err == io.EOF {
		err = nil
	}
	return n, err
}

// An encrypter reads the frames for the bytes of a source.
type encrypter struct {
	source io.Reader
	cipher *frameCipher
	number int64  // of the next frame
	ended  bool   // the last frame has been made
	rest   []byte // of a frame that did not fit into the caller's buffer
	buf    [frameBytes]byte
}

func newEncrypter(k masterKey, name string, source io.Reader) *encrypter {
	var salt [saltBytes]byte
	rand.Read(salt[:]) // it never fails
	return &encrypter{source: source, cipher: newFrameCipher(k, name, salt)}
}

func (e *encrypter) Read(p []byte) (n int, err error) {
	for n < len(p) && err == nil {
		var frame []byte
		switch {
		case len(e.rest) > 0:
			k := copy(p[n:], e.rest)
			e.rest, n = e.rest[k:], n+k
		case e.ended:
			err = io.EOF
		case len(p)-n >= frameBytes:
			frame, err = e.nextFrame(p[n:])
			n += len(frame)
		default:
			e.rest, err = e.nextFrame(e.buf[:])
		}
	}
	return n, err
}

// nextFrame makes a frame at the start of dst, which can hold a full one.
func (e *encrypter) nextFrame(dst []byte) ([]byte, error) {
	var data []byte
	if b, ok := e.source.(*bytes.Buffer); ok {
		data = b.Next(frameData)
	} else {
		data = dst[saltBytes : saltBytes+frameData] // encrypted in place
		n, err := fill(e.source, data)
		if err != nil {
			return nil, err
		}
		data = data[:n]
	}
	e.ended = len(data) < frameData
	c := e.cipher
	frame := c.aead.Seal(append(dst[:0], c.salt[:]...), c.nonceOf(e.number, e.ended), data, nil)
	e.number++
	return frame, nil
}

// A decrypter opens frames of one object. After the first authentic one it accepts no other
// salt, since that would be a frame of another write of the same name.
type decrypter struct {
	key    masterKey
	name   string
	cipher *frameCipher // nil until a frame was authentic
}

// open appends a frame's data to dst, and reports whether it is authentic.
func (d *decrypter) open(dst, frame []byte, number int64) ([]byte, bool) {
	if len(frame) < frameOverhead {
		return nil, false
	}
	c, salt := d.cipher, [saltBytes]byte(frame)
	if c == nil {
		c = newFrameCipher(d.key, d.name, salt)
	}
	data, err := c.aead.Open(dst, c.nonceOf(number, len(frame) < frameBytes), frame[saltBytes:], nil)
	if err != nil || salt != c.salt {
		return nil, false
	}
	d.cipher = c
	return data, true
}

// readRange fills p with the data from off on. r begins at the frame that holds off, and frame
// is a buffer of frameBytes. With ErrAltered, p has zeros in place of what is not authentic.
func (d *decrypter) readRange(r io.Reader, frame []byte, off int64, p []byte) (failure error) {
	skip := int(off % frameData)
	for number := off / frameData; len(p) > 0; number++ {
		n, err := fill(r, frame)
		if err != nil {
			return err
		}
		part := p[:min(len(p), frameData-skip)]
		whole := len(part) == frameData
		dst := frame[saltBytes:saltBytes]
		if whole {
			dst = part[:0]
		}
		switch data, ok := d.open(dst, frame[:n], number); {
		case !ok:
			clear(part)
			failure = ErrAltered
		case len(data) < skip+len(part): // the object ends here
			if failure != nil {
				clear(p)
				return failure
			}
			copy(part, data[min(skip, len(data)):])
			return ErrMissing
		case !whole:
			copy(part, data[skip:])
		}
		p, skip = p[len(part):], 0
	}
	return failure
}

// Encrypt returns a value in the form of an object. name comes from KeyID.Name.
func (r *Keyring) Encrypt(name string, value []byte) ([]byte, error) {
	k, err := r.find(name)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(newEncrypter(k, name, bytes.NewBuffer(value)))
}

// Decrypt writes the data of a whole object to w. It writes only what is authentic, and
// nothing after the first frame that is not.
func (r *Keyring) Decrypt(name string, w io.Writer, object io.Reader) error {
	k, err := r.find(name)
	if err != nil {
		return err
	}
	d, frame := decrypter{key: k, name: name}, make([]byte, frameBytes)
	for number := int64(0); ; number++ {
		n, err := fill(object, frame)
		if err != nil {
			return err
		}
		data, ok := d.open(frame[saltBytes:saltBytes], frame[:n], number)
		if !ok {
			return fmt.Errorf("%s: %w", name, ErrAltered)
		}
		if _, err := w.Write(data); err != nil || n < frameBytes {
			return err
		}
	}
}
