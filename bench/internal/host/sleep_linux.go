package host

import (
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// A timerFile is a timerfd that the runtime polls like a socket.
type timerFile struct {
	fd          int
	file        *os.File
	expirations [8]byte
}

var timerFiles sync.Pool // the collector closes the files that it drops

// Sleep is more precise than time.Sleep. Unlike nanosleep it blocks no thread,
// which on one core would delay the acknowledgements being timed.
func Sleep(d time.Duration) {
	if until := time.Now().Add(d); d > 0 && sleepOnFile(d) != nil {
		time.Sleep(time.Until(until))
	}
}

func sleepOnFile(d time.Duration) error {
	t, ok := timerFiles.Get().(*timerFile)
	if !ok {
		fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
		if err != nil {
			return err
		}
		t = &timerFile{fd: fd, file: os.NewFile(uintptr(fd), "timer")}
	}
	defer timerFiles.Put(t)
	if err := unix.TimerfdSettime(t.fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(d))}, nil); err != nil {
		return err
	}
	_, err := t.file.Read(t.expirations[:])
	return err
}
