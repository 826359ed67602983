package objstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"sync"
)

// A backend is a Store that keeps the bytes as they are given.
type backend interface {
	Store
	// stream calls read with up to n bytes of an object from off on, fewer only at its end.
	// It may call read again after a failure.
	stream(ctx context.Context, key string, off, n int64, read func(io.Reader) error) error
}

// An encryptedStore encrypts the objects whose names say so. No content decides that, so
// whoever trusts a name cannot be given plain bytes in place of encrypted ones.
type encryptedStore struct {
	backend
	keys *Keyring
}

func (s encryptedStore) Put(ctx context.Context, name string, r io.Reader) error {
	if err := s.keys.Writable(); err != nil {
		return err
	}
	if KeyOf(name) != 0 {
		k, err := s.keys.find(name)
		if err != nil {
			return err
		}
		r = newEncrypter(k, name, r)
	}
	return s.backend.Put(ctx, name, r)
}

var frameBuffers = sync.Pool{New: func() any { return new([frameBytes]byte) }}

func (s encryptedStore) Get(ctx context.Context, name string, off int64, p []byte) error {
	if KeyOf(name) == 0 {
		if err := s.keys.Check(name); err != nil {
			return err
		}
		return s.backend.Get(ctx, name, off, p)
	}
	k, err := s.keys.find(name)
	if err != nil {
		return err
	}
	frame := frameBuffers.Get().(*[frameBytes]byte)
	defer frameBuffers.Put(frame)
	var verdict error // on the content, which no retry changes
	first, last := off/frameData, (off+int64(len(p))-1)/frameData
	err = s.stream(ctx, name, first*frameBytes, (last+1-first)*frameBytes, func(r io.Reader) error {
		d := decrypter{key: k, name: name}
		verdict = d.readRange(r, frame[:], off, p)
		if errors.Is(verdict, ErrAltered) || errors.Is(verdict, ErrMissing) {
			return nil
		}
		return verdict
	})
	if err == nil && verdict != nil {
		return fmt.Errorf("%s: %w", name, verdict)
	}
	return err
}

func (s encryptedStore) List(ctx context.Context, prefix string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		for o, err := range s.backend.List(ctx, prefix) {
			if KeyOf(o.Key) != 0 {
				o.Size = plainSize(o.Size)
			}
			if !yield(o, err) {
				return
			}
		}
	}
}
