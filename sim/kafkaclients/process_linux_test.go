package kafkaclients

import "syscall"

// endWithParent stops a child even if a panic or a timeout skips the cleanups.
func endWithParent() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM} }
