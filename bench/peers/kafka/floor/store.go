package main

import (
	"log"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	preallocatedBytes = 512 << 20 // of all partitions together
	journalBytes      = 32 << 20
	pageBytes         = 4096
)

// A store writes batches to a file for each partition. Nothing reads them back.
type store struct {
	files   []logFile // by partition
	journal *journal
}

type logFile struct {
	fd   int
	size int64
}

func newStore(dir string, partitions int) *store {
	check(os.MkdirAll(dir, 0o700))
	s := &store{files: make([]logFile, partitions)}
	for i := range s.files {
		s.files[i].fd = create(dir, strconv.Itoa(i))
		// A file system that cannot preallocate is only slower.
		syscall.Fallocate(s.files[i].fd, unix.FALLOC_FL_KEEP_SIZE, 0, int64(preallocatedBytes/partitions))
	}
	s.journal = newJournal(dir)
	return s
}

func create(dir, name string) (fd int) {
	return must(syscall.Open(filepath.Join(dir, name), syscall.O_RDWR|syscall.O_CREAT, 0o600))
}

// append verifies a batch and writes it to the page cache.
func (s *store) append(partition int32, b batch) {
	if !b.intact() {
		log.Fatalf("a batch of partition %d has a wrong CRC", partition)
	}
	s.journal.add(b)
	f := &s.files[partition]
	f.size += int64(must(syscall.Pwrite(f.fd, b, f.size)))
}

// A journal makes a round durable with one fdatasync. It overwrites whole pages of a
// circular file, so that the file system has no metadata to write.
type journal struct {
	fd    int
	next  int64  // position in the file, at the start of a page
	round []byte // the batches since the last sync
}

func newJournal(dir string) *journal {
	j := &journal{fd: create(dir, "journal")}
	page := make([]byte, pageBytes)
	for at := int64(0); at < journalBytes; at += pageBytes { // page by page, so that the kernel caches small folios
		must(syscall.Pwrite(j.fd, page, at))
	}
	check(syscall.Fsync(j.fd))
	return j
}

func (j *journal) add(b batch) { j.round = append(j.round, b...) }

func (j *journal) sync() {
	if len(j.round) == 0 {
		return
	}
	padded := (len(j.round) + pageBytes - 1) / pageBytes * pageBytes
	pages := slices.Grow(j.round, padded-len(j.round))[:padded]
	if j.next+int64(padded) > journalBytes {
		j.next = 0
	}
	j.next += int64(must(syscall.Pwrite(j.fd, pages, j.next)))
	check(syscall.Fdatasync(j.fd))
	j.round = pages[:0]
}
