package cli

import "testing"

func init() { commands["quota"], commands["top"] = Quota, Top }

func TestQuotaOfStoredBytes(t *testing.T) {
	s := newShell(t)
	s.run("topic create t -c owner=user:ann", "")
	s.run("topic create free", "")
	s.run("quota set --tenant default --stored-bytes 2GiB", "")
	s.run("quota set --tenant default --partitions 9", "")
	s.run("produce t", "a\n")
	s.outputHas("quota ls", "2GiB")
	s.outputHas("top --interval 100ms", "(none)", "2GiB")
	s.run("quota set --tenant default --stored-bytes none --partitions none", "")
	s.prints("quota ls -o json", "", "[]\n")
	s.fails("quota set --user ann --stored-bytes 1GiB", "", exitUsage, "only a tenant")
}
