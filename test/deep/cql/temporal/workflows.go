// A worker and its client. It runs workflows with one activity each, and checks every result and
// every history. It prints a line for each finished workflow, and ends with 1 at the first fault.
//
//	workflows HOST:PORT COUNT
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"os"
	"slices"
	"strconv"
	"sync"
	"time"

	"go.temporal.io/api/enums/v1"
	"go.temporal.io/api/serviceerror"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
	sdklog "go.temporal.io/sdk/log"
	"go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"
	"google.golang.org/protobuf/types/known/durationpb"
)

const (
	namespace = "default"
	taskQueue = "squares"
	// The number of workflows that are under way, and thus meet the loss of a node.
	concurrency = 20
	// A task that was lost with its answer is repeated after this time.
	taskTimeout = 20 * time.Second
	// Temporal's frontend and its caches are ready within this time.
	startTimeout = 3 * time.Minute
)

func Square(_ context.Context, n int) (int, error) { return n * n, nil }

func Describe(ctx workflow.Context, n int) (string, error) {
	options := workflow.ActivityOptions{StartToCloseTimeout: taskTimeout}
	ctx = workflow.WithActivityOptions(ctx, options)
	var square int
	err := workflow.ExecuteActivity(ctx, Square, n).Get(ctx, &square)
	return fmt.Sprintf("%d squared is %d", n, square), err
}

func main() {
	count, err := strconv.Atoi(os.Args[2])
	check("the count", err)
	quiet := slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})
	temporal, err := client.NewLazyClient(client.Options{
		HostPort:  os.Args[1],
		Namespace: namespace,
		Logger:    sdklog.NewStructuredLogger(slog.New(quiet)),
	})
	check("the client", err)
	createNamespace(temporal)

	squares := worker.New(temporal, taskQueue, worker.Options{})
	squares.RegisterWorkflow(Describe)
	squares.RegisterActivity(Square)
	check("the worker", squares.Start())

	var group sync.WaitGroup
	for first := range concurrency {
		group.Go(func() {
			for n := first; n < count; n += concurrency {
				check(fmt.Sprint("workflow ", n), runWorkflow(temporal, n))
				fmt.Println("finished", n)
			}
		})
	}
	group.Wait()
}

func check(what string, err error) {
	if err != nil {
		log.Fatalf("%s: %v", what, err)
	}
}

// createNamespace registers the namespace, and waits until the frontend's cache has it.
func createNamespace(temporal client.Client) {
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	for ; ; time.Sleep(500 * time.Millisecond) {
		// This fails while Temporal starts, and once the namespace exists. The next call decides.
		_, refusal := temporal.WorkflowService().RegisterNamespace(ctx,
			&workflowservice.RegisterNamespaceRequest{
				Namespace:                        namespace,
				WorkflowExecutionRetentionPeriod: durationpb.New(24 * time.Hour),
			})
		_, err := temporal.DescribeTaskQueue(ctx, taskQueue, enums.TASK_QUEUE_TYPE_WORKFLOW)
		if err == nil {
			return
		}
		if ctx.Err() != nil {
			log.Fatalf("the namespace: %v; %v", refusal, err)
		}
	}
}

// startWorkflow repeats a start once if its outcome is unknown, as when a node dies during it.
// Temporal passes a WRITE_TIMEOUT on as DeadlineExceeded. The id prevents a second run.
func startWorkflow(ctx context.Context, temporal client.Client, n int) (client.WorkflowRun, error) {
	options := client.StartWorkflowOptions{
		ID:                    fmt.Sprint("square-", n),
		TaskQueue:             taskQueue,
		WorkflowTaskTimeout:   taskTimeout,
		WorkflowIDReusePolicy: enums.WORKFLOW_ID_REUSE_POLICY_REJECT_DUPLICATE,
	}
	run, err := temporal.ExecuteWorkflow(ctx, options, Describe, n)
	var inDoubt *serviceerror.DeadlineExceeded
	if errors.As(err, &inDoubt) {
		return temporal.ExecuteWorkflow(ctx, options, Describe, n)
	}
	return run, err
}

// runWorkflow checks the result, and that the stored history has each step exactly once.
func runWorkflow(temporal client.Client, n int) error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	run, err := startWorkflow(ctx, temporal, n)
	if err != nil {
		return err
	}
	var result string
	if err := run.Get(ctx, &result); err != nil {
		return err
	}
	if result != fmt.Sprintf("%d squared is %d", n, n*n) {
		return fmt.Errorf("wrong result: %q", result)
	}

	expected := []enums.EventType{
		enums.EVENT_TYPE_WORKFLOW_EXECUTION_STARTED,
		enums.EVENT_TYPE_ACTIVITY_TASK_SCHEDULED,
		enums.EVENT_TYPE_ACTIVITY_TASK_COMPLETED,
		enums.EVENT_TYPE_WORKFLOW_EXECUTION_COMPLETED,
	}
	var steps []enums.EventType
	events := temporal.GetWorkflowHistory(ctx, run.GetID(), run.GetRunID(), false,
		enums.HISTORY_EVENT_FILTER_TYPE_ALL_EVENT)
	for id := int64(1); events.HasNext(); id++ {
		event, err := events.Next()
		if err != nil {
			return err
		}
		if event.EventId != id {
			return fmt.Errorf("event %d stands where %d belongs", event.EventId, id)
		}
		if slices.Contains(expected, event.EventType) {
			steps = append(steps, event.EventType)
		}
	}
	if !slices.Equal(steps, expected) {
		return fmt.Errorf("wrong history: %v", steps)
	}
	return nil
}
