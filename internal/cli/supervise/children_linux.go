package supervise

import (
	"os"
	"strconv"
	"strings"
)

// The kernel lists each thread's children if it was built with CONFIG_PROC_CHILDREN. Unlike a scan
// of /proc, reading these lists takes the same time however many other processes run.

// childrenFile is the name of the list. Tests change it to simulate a kernel without lists.
var childrenFile = "children"

// childrenListed reports whether the kernel lists children.
func childrenListed() bool {
	_, err := os.Stat("/proc/self/task/" + strconv.Itoa(os.Getpid()) + "/" + childrenFile)
	return err == nil
}

// children returns the children of a process, including zombies. ok is false if a list was
// unreadable. The result can miss a child if the process reaps another child during the call.
func children(pid int) (pids []int, ok bool) {
	dir := "/proc/" + strconv.Itoa(pid) + "/task/"
	threads, err := os.ReadDir(dir)
	ok = err == nil
	for _, thread := range threads {
		list, err := os.ReadFile(dir + thread.Name() + "/" + childrenFile)
		ok = ok && err == nil
		for field := range strings.FieldsSeq(string(list)) {
			child, err := strconv.Atoi(field)
			if err != nil {
				return pids, false
			}
			pids = append(pids, child)
		}
	}
	return pids, ok
}

// listedDescendants is like descendants, but follows the kernel's lists. The result can miss a
// process while others exit, so it is suitable only for warnings.
func listedDescendants(except int) (found []int) {
	seen := map[int]bool{except: true}
	for next := []int{os.Getpid()}; len(next) > 0; next = next[1:] {
		pids, _ := children(next[0]) // the process may have exited
		for _, pid := range pids {
			if seen[pid] { // reparented during the walk
				continue
			}
			seen[pid] = true
			next = append(next, pid)
			if p, ok := readProcess(pid); ok && !p.zombie {
				found = append(found, pid)
			}
		}
	}
	return found
}

// childLister returns a function that lists the children of a process, including zombies. If the
// kernel has no lists, the function uses a single scan of /proc.
func childLister() func(pid int) []int {
	if childrenListed() {
		return func(pid int) []int {
			pids, _ := children(pid) // a thread may have exited
			return pids
		}
	}
	byParent := make(map[int][]int)
	for _, p := range processes() {
		byParent[p.parent] = append(byParent[p.parent], p.pid)
	}
	return func(pid int) []int { return byParent[pid] }
}
