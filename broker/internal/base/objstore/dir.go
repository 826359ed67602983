package objstore

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"iter"
	"path"
	"strings"

	"github.com/teralog/teralog/storage/vfs"
)

// A dirStore keeps each object in a file, usually on a mount that all brokers share.
type dirStore struct {
	fs   vfs.FS
	root string
}

const uploadSuffix = ".upload"

func (s *dirStore) Put(_ context.Context, key string, r io.Reader) error {
	name := path.Join(s.root, key)
	if err := s.fs.Mkdir(path.Dir(name)); err != nil {
		return err
	}
	err := s.write(name+uploadSuffix, r)
	if err == nil {
		err = s.fs.Rename(name+uploadSuffix, name)
	}
	if err != nil {
		s.fs.Remove(name + uploadSuffix) // else AbortUploads does
		return err
	}
	// Another broker may have created a parent and died before it synced it.
	for name != s.root {
		name = path.Dir(name)
		if err := s.fs.SyncDir(name); err != nil {
			return err
		}
	}
	if err := s.fs.SyncDir(path.Dir(s.root)); !errors.Is(err, fs.ErrPermission) {
		return err
	}
	return nil
}

// write makes a durable file and reads it back.
func (s *dirStore) write(name string, r io.Reader) error {
	f, err := s.fs.Open(name, vfs.Create)
	if err != nil {
		return err
	}
	defer f.Close()
	sent, stored, buf := crc32.NewIEEE(), crc32.NewIEEE(), make([]byte, 128<<10)
	n, err := io.CopyBuffer(io.NewOffsetWriter(f, 0), io.TeeReader(r, sent), buf)
	if err != nil {
		return err
	}
	if err := errors.Join(f.Truncate(n), f.Sync()); err != nil {
		return err
	}
	f.DropCache(0, 0)
	defer f.DropCache(0, 0)
	if _, err := io.CopyBuffer(stored, io.NewSectionReader(f, 0, n), buf); err != nil {
		return err
	}
	if stored.Sum32() != sent.Sum32() {
		return fmt.Errorf("%s does not read back as it was written", name)
	}
	return nil
}

func (s *dirStore) Get(_ context.Context, key string, off int64, p []byte) error {
	return s.withFile(key, func(f io.ReaderAt) error {
		_, err := f.ReadAt(p, off)
		return err
	})
}

func (s *dirStore) stream(_ context.Context, key string, off, n int64, read func(io.Reader) error) error {
	return s.withFile(key, func(f io.ReaderAt) error { return read(io.NewSectionReader(f, off, n)) })
}

// withFile calls read with an object's file. io.EOF from it means that the file is too short.
func (s *dirStore) withFile(key string, read func(io.ReaderAt) error) error {
	name := path.Join(s.root, key)
	f, err := s.fs.Open(name, vfs.Read)
	if err == nil {
		defer f.Close()
		err = read(f)
	}
	if err != io.EOF && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if entries, _ := s.fs.ReadDir(s.root); len(entries) == 0 {
		return fmt.Errorf("%s is empty or unreadable; is it mounted?", s.root)
	}
	return fmt.Errorf("%s: %w", name, ErrMissing)
}

func (s *dirStore) Delete(_ context.Context, key string) error {
	name := path.Join(s.root, key)
	if err := s.fs.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for dir := path.Dir(name); dir != s.root && s.fs.Remove(dir) == nil; { // only empty ones go
		dir = path.Dir(dir)
	}
	return nil
}

func (s *dirStore) List(_ context.Context, prefix string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		s.walk(prefix, "", func(o Object, err error) bool { return strings.HasSuffix(o.Key, uploadSuffix) || yield(o, err) })
	}
}

func (s *dirStore) AbortUploads(ctx context.Context, prefix string, dead func(string) bool) (failure error) {
	s.walk(prefix, "", func(o Object, err error) bool {
		if key, ok := strings.CutSuffix(o.Key, uploadSuffix); ok && dead(key) {
			err = s.Delete(ctx, o.Key)
		}
		failure = err
		return err == nil
	})
	return failure
}

func (s *dirStore) walk(prefix, after string, yield func(Object, error) bool) (more bool) {
	entries, err := s.fs.ReadDir(path.Join(s.root, prefix))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		yield(Object{}, err)
		return false
	}
	for _, e := range entries {
		key := prefix + e.Name
		if key <= after && !(e.Dir && strings.HasPrefix(after, key)) {
			continue
		}
		if e.Dir && !s.walk(key+"/", after, yield) || !e.Dir && !yield(Object{key, e.Size}, nil) {
			return false
		}
	}
	return true
}

func (s *dirStore) ListKept(_ context.Context, prefix, after string) iter.Seq2[KeptObject, error] {
	return func(yield func(KeptObject, error) bool) {
		s.walk(prefix, after, func(o Object, err error) bool {
			return strings.HasSuffix(o.Key, uploadSuffix) || yield(KeptObject{Key: o.Key}, err)
		})
	}
}

func (*dirStore) DeleteVersions(context.Context, string, *VersionSweep, func(string) bool) error {
	return nil
}

func (*dirStore) Lifetime(context.Context, string) (Lifetime, error) { return Lifetime{}, nil }

func (*dirStore) ExtendLock(context.Context, string, string, Lock) error { return ErrLockRefused }
