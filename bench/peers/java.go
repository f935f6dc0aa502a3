package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// jitSlice is the longest time for which the warm-up of a JVM runs one cell without a change.
const jitSlice = 2 * time.Second

// jdkTool returns a program of the JDK in $JAVA_HOME, or its name for a search in PATH.
func jdkTool(name string) string {
	if home := os.Getenv("JAVA_HOME"); home != "" {
		return filepath.Join(home, "bin", name)
	}
	return name
}

// jarDir returns the directory in which java.sh puts the Java worker, both clients and ZooKeeper.
func jarDir() string { return filepath.Join(binDir(), "jars") }

// javaCommand returns the command line that runs a main class.
func javaCommand(maxHeap, classPath, class string, args ...string) []string {
	return append([]string{jdkTool("java"), "-Xmx" + maxHeap, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
		"-cp", classPath, class}, args...)
}

func (c cell) isJava() bool { return workloads[c.Workload].needs&hasJava != 0 }

// javaRun returns a run of the cell's threads.
func (w *worker) javaRun(c cell, length time.Duration) scriptRun {
	run := scriptRun{Prefix: w.newPrefix(), Seconds: length.Seconds()}
	for i := range c.Count {
		if c.Workload == "java-handoff" {
			i = 0
		}
		run.Locks = append(run.Locks, fmt.Sprint(i))
	}
	return run
}

// startJava starts a JVM whose client uses the given node. It then runs the job's Java cells in
// turn, so that the JVMs of the client and the servers compile the paths of all cells.
func (w *worker) startJava(node int) error {
	w.stopJava()
	var err error
	if w.java, err = w.startScript("java", []caller{w.newCaller("", node)}, 0); err != nil {
		return err
	}
	w.javaNode = node
	cells := slices.DeleteFunc(slices.Clone(w.Cells), func(c cell) bool { return !c.isJava() })
	if w.Profile != "" {
		// jcmd's signal would end a JVM that has not finished its startup.
		if err := w.java.warmUp(w.javaRun(cells[0], 0)); err != nil {
			return err
		}
		if err := w.startRecorders(); err != nil {
			return err
		}
	}
	end := time.Now().Add(w.JIT)
	for i := 0; time.Now().Before(end); i++ {
		if err := w.java.warmUp(w.javaRun(cells[i%len(cells)], min(jitSlice, time.Until(end)))); err != nil {
			return err
		}
	}
	return nil
}

func (w *worker) stopJava() {
	if w.java != nil {
		w.java.stop()
		w.java = nil
	}
}

// measureJava measures the rate of one Java client at the leader. The job's cells share the JVM.
func (w *worker) measureJava(ctx context.Context, c cell, dur time.Duration) (Result, error) {
	for {
		leader, err := waitLeader(ctx, w.sys)
		if err != nil {
			return Result{}, err
		}
		if w.java != nil && w.javaNode == leader {
			break
		}
		if w.java != nil {
			fmt.Fprintf(os.Stderr, "  restarting the Java client of %s: the leader changed\n", w.System)
		}
		if err := w.startJava(leader); err != nil {
			return Result{}, err
		}
	}
	run := w.javaRun(c, dur)
	warmUp := run
	warmUp.Seconds = w.Warm.Seconds()
	if err := w.java.warmUp(warmUp); err != nil {
		return Result{}, err
	}
	if w.Profile == "" {
		return w.java.measure(ctx, w.sys, run)
	}
	return w.profileJava(ctx, c, run)
}
