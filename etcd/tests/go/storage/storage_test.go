// SPDX-License-Identifier: Apache-2.0

// Runs the storage tests that Kubernetes exports on a new cluster at -endpoints.
package storage

import (
	"context"
	"errors"
	"flag"
	"reflect"
	goruntime "runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"go.uber.org/zap"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apiserver/pkg/apis/example"
	examplev1 "k8s.io/apiserver/pkg/apis/example/v1"
	"k8s.io/apiserver/pkg/storage"
	"k8s.io/apiserver/pkg/storage/etcd3"
	suite "k8s.io/apiserver/pkg/storage/testing"
	"k8s.io/apiserver/pkg/storage/value"
	"k8s.io/apiserver/pkg/util/feature"
	"k8s.io/utils/clock"
)

var endpoints = flag.String("endpoints", "", "HOST:PORT,...")

// RunWatchSemantics is first, because it needs a store that was never compacted. The only one left out
// is RunTestOptionalWatchBookmarksWithCorrectResourceVersion, which needs the API server's cache.
var tests = []any{
	suite.RunWatchSemantics,
	suite.RunTestList,
	suite.RunTestCreate,
	suite.RunTestCreateWithTTL,
	suite.RunTestCreateWithKeyExist,
	suite.RunTestGet,
	suite.RunTestUnconditionalDelete,
	suite.RunTestConditionalDelete,
	suite.RunTestDeleteWithSuggestion,
	suite.RunTestDeleteWithSuggestionAndConflict,
	suite.RunTestDeleteWithConflict,
	suite.RunTestDeleteWithSuggestionOfDeletedObject,
	suite.RunTestValidateDeletionWithSuggestion,
	suite.RunTestValidateDeletionWithOnlySuggestionValid,
	suite.RunTestPreconditionalDeleteWithSuggestion,
	suite.RunTestPreconditionalDeleteWithOnlySuggestionPass,
	suite.RunTestDeleteWithConflictAndMissingExpectedTransformOrDecodeError,
	suite.RunTestDeleteExpectedTransformOrDecodeError,
	suite.RunTestDeleteWithSuggestionAndMissingExpectedTransformOrDecodeError,
	suite.RunTestConsistentList,
	suite.RunTestGetListNonRecursive,
	suite.RunTestGetListRecursivePrefix,
	suite.RunTestGetListWithErrorAggregation,
	suite.RunTestGetListWithoutErrorAggregation,
	suite.RunTestListContinuation,
	suite.RunTestListPaginationRareObject,
	suite.RunTestListContinuationWithFilter,
	suite.RunTestListInconsistentContinuation,
	suite.RunTestListResourceVersionMatch,
	suite.RunTestGuaranteedUpdate,
	suite.RunTestGuaranteedUpdateWithTTL,
	suite.RunTestGuaranteedUpdateChecksStoredData,
	suite.RunTestGuaranteedUpdateWithConflict,
	suite.RunTestGuaranteedUpdateWithSuggestionAndConflict,
	suite.RunTestTransformationFailure,
	suite.RunTestStats,
	suite.RunTestListPaging,
	suite.RunTestNamespaceScopedList,
	suite.RunTestCompactRevision,
	suite.RunTestKeySchema,
	suite.RunTestWatch,
	suite.RunTestWatchFromZero,
	suite.RunTestDeleteTriggerWatch,
	suite.RunTestWatchFromNonZero,
	suite.RunTestDelayedWatchDelivery,
	suite.RunTestWatchError,
	suite.RunTestWatchWithUnsafeDelete,
	suite.RunTestWatchContextCancel,
	suite.RunTestWatcherTimeout,
	suite.RunTestWatchDeleteEventObjectHaveLatestRV,
	suite.RunTestWatchInitializationSignal,
	suite.RunOptionalTestProgressNotify,
	suite.RunTestClusterScopedWatch,
	suite.RunTestNamespaceScopedWatch,
	suite.RunTestWatchDispatchBookmarkEvents,
	suite.RunSendInitialEventsBackwardCompatibility,
	suite.RunWatchSemanticInitialEventsExtended,
	suite.RunWatchListMatchSingle,
	suite.RunWatchErrorIsBlockingFurtherEvents,
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A fixture is a store, and also that store's transformer, which tests replace or break.
type fixture struct {
	storage.Interface
	client      *kubernetes.Client
	prefix      *suite.PrefixTransformer
	transformer atomic.Pointer[value.Transformer]
	isFailing   atomic.Bool
}

func (f *fixture) TransformFromStorage(ctx context.Context, data []byte, c value.Context) ([]byte, bool, error) {
	if f.isFailing.Load() {
		return nil, false, errors.New("bits flipped")
	}
	return (*f.transformer.Load()).TransformFromStorage(ctx, data, c)
}

func (f *fixture) TransformToStorage(ctx context.Context, data []byte, c value.Context) ([]byte, error) {
	return (*f.transformer.Load()).TransformToStorage(ctx, data, c)
}

func (f *fixture) use(next value.Transformer) (undo func()) {
	previous := f.transformer.Swap(&next)
	return func() { f.transformer.Store(previous) }
}

func (f *fixture) UpdateTransformer(modify suite.TransformerModifier) func() {
	return f.use(modify(*f.transformer.Load()))
}

func (f *fixture) UpdatePrefixTransformer(modify suite.PrefixTransformerModifier) func() {
	copied := *f.prefix
	return f.use(modify(&copied))
}

func (f *fixture) checkStored(ctx context.Context, t *testing.T, key string) {
	response, err := f.client.KV.Get(ctx, key)
	check(t, err)
	if response.Count != 1 {
		t.Fatalf("%s is not stored", key)
	}
}

func (f *fixture) checkReads(t *testing.T, _, expected uint64) {
	if count := f.prefix.GetReadsAndReset(); count != expected {
		t.Errorf("%d objects were read, not %d", count, expected)
	}
}

func (f *fixture) raiseRevision(ctx context.Context, t *testing.T) int64 {
	response, err := f.client.KV.Put(ctx, "unrelated", "")
	check(t, err)
	return response.Header.Revision
}

func (f *fixture) compact(ctx context.Context, t *testing.T, version string) {
	revision, err := strconv.ParseInt(version, 10, 64)
	check(t, err)
	for turn, compacted := int64(0), int64(-1); compacted != revision; {
		turn, _, compacted, err = etcd3.Compact(ctx, f.client.Client, turn, revision)
		check(t, err)
	}
	for f.CompactRevision() != revision {
		check(t, ctx.Err())
		time.Sleep(10 * time.Millisecond)
	}
	// A watch is served locally, so each node must have applied the compaction. Reads go to them in turn.
	for range 2 * len(f.client.Endpoints()) {
		f.checkStored(ctx, t, "compact_rev_key")
	}
}

// supplies empties the store, and returns everything that a test may ask for.
func supplies(t *testing.T) []any {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	client, err := kubernetes.New(clientv3.Config{Endpoints: strings.Split(*endpoints, ","), Logger: zap.NewNop()})
	check(t, err)
	t.Cleanup(func() { client.Close() })
	_, err = client.KV.Delete(ctx, "", clientv3.WithPrefix())
	check(t, err)
	lists := suite.NewKubernetesRecorder(client.Kubernetes)
	client.Kubernetes, client.KV = lists, suite.NewKVRecorder(client.KV, lists)

	scheme := runtime.NewScheme()
	metav1.AddToGroupVersion(scheme, metav1.SchemeGroupVersion)
	check(t, errors.Join(example.AddToScheme(scheme), examplev1.AddToScheme(scheme)))
	codec := serializer.NewCodecFactory(scheme).LegacyCodec(examplev1.SchemeGroupVersion)
	f := &fixture{client: client, prefix: suite.NewPrefixTransformer([]byte("test!"), false)}
	f.use(f.prefix)
	f.isFailing.Store(true)
	_, _, corrupt := etcd3.WithCorruptObjErrorHandlingTransformer(f).TransformFromStorage(ctx, nil, nil)
	f.isFailing.Store(false)

	check(t, feature.DefaultMutableFeatureGate.SetFromMap(map[string]bool{
		"AllowUnsafeMalformedObjectDeletion": !strings.Contains(t.Name(), "WithoutErrorAggregation")}))
	compactor := etcd3.NewCompactor(client.Client, 0, clock.RealClock{}, nil)
	t.Cleanup(compactor.Stop)
	leases, versioner := etcd3.NewDefaultLeaseManagerConfig(), storage.APIObjectVersioner{}
	leases.ReuseDurationSeconds = 1
	store, err := etcd3.New(client, compactor, codec,
		func() runtime.Object { return &example.Pod{} }, func() runtime.Object { return &example.PodList{} },
		"", "/pods/", schema.GroupResource{Resource: "pods"}, f, leases, etcd3.NewDefaultDecoder(codec, versioner), versioner)
	check(t, err)
	t.Cleanup(store.Close)
	f.Interface = store
	if strings.Contains(t.Name(), "WithErrorAggregation") {
		f.Interface = etcd3.NewStoreWithUnsafeCorruptObjectDeletion(store, schema.GroupResource{Resource: "pods"})
	}
	// Every switch of a test concerns a cache in front of the store, and there is none.
	return []any{ctx, t, f, codec, lists, corrupt, false, f.isFailing.Store, f.checkReads, f.raiseRevision,
		suite.KeyValidation(f.checkStored), suite.Compaction(f.compact)}
}

func TestStorage(t *testing.T) {
	for _, test := range tests {
		function := reflect.ValueOf(test)
		_, name, _ := strings.Cut(goruntime.FuncForPC(function.Pointer()).Name(), "testing.Run")
		t.Run(name, func(t *testing.T) {
			arguments := make([]reflect.Value, function.Type().NumIn())
			for _, supply := range supplies(t) {
				for i := range arguments {
					if reflect.TypeOf(supply).AssignableTo(function.Type().In(i)) {
						arguments[i] = reflect.ValueOf(supply)
					}
				}
			}
			function.Call(arguments)
		})
	}
}
