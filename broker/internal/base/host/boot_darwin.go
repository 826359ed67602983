package host

import "syscall"

const bootIDFix = "let the broker read the sysctl kern.bootsessionuuid"

func readBootID() (string, error) { return syscall.Sysctl("kern.bootsessionuuid") }
