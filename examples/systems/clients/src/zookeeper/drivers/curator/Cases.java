import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;

import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.recipes.cache.ChildData;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.cache.CuratorCacheListener;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.zookeeper.CreateMode;

/** The cases for Curator. `Holder` runs before each of them begins, and dies in the fault. */
final class Cases {
    record Case(String name, Stage.Use<Stage> check) {}

    static final List<Case> ALL = List.of(
            new Case("a contended InterProcessMutex has one holder", Cases::contendedMutex),
            new Case("an InterProcessMutex passes on from a dead holder", Cases::abandonedMutex),
            new Case("a contended LeaderLatch has one leader", Cases::contendedLatch),
            new Case("a LeaderLatch passes on from a dead leader", Cases::abandonedLatch),
            new Case("a CuratorCache follows writers and a dead owner", Cases::cache),
            new Case("containers are removed after their last child", Cases::containers));

    private static void contendedMutex(Stage stage) throws Exception {
        String path = stage.root + "/contended-mutex";
        var inside = new AtomicInteger();
        stage.contend(client -> {
            var mutex = new InterProcessMutex(client, path);
            mutex.acquire();
            visit(inside);
            mutex.release();
        });
        CuratorFramework observer = stage.client();
        Stage.eventually(() -> observer.checkExists().forPath(path), null);
    }

    private static void abandonedMutex(Stage stage) throws Exception {
        var mutex = new InterProcessMutex(stage.client(), stage.root + Holder.MUTEX);
        Stage.expect(mutex.acquire(200, TimeUnit.MILLISECONDS), false);
        Future<?> hasMutex = Stage.spawn(mutex::acquire);
        Stage.eventually(() -> mutex.getParticipantNodes().size(), 2);
        Stage.expect(hasMutex.isDone(), false);

        stage.fault();
        hasMutex.get(Stage.TIMEOUT_SECONDS, TimeUnit.SECONDS);
        Stage.expect(mutex.getParticipantNodes().size(), 1);
    }

    private static void contendedLatch(Stage stage) throws Exception {
        var inside = new AtomicInteger();
        stage.contend(client -> {
            try (var latch = new LeaderLatch(client, stage.root + "/contended-latch")) {
                latch.start();
                latch.await();
                visit(inside);
            }
        });
    }

    private static void abandonedLatch(Stage stage) throws Exception {
        var first = new LeaderLatch(stage.client(), stage.root + Holder.LATCH, "a");
        var second = new LeaderLatch(stage.client(), stage.root + Holder.LATCH, "b");
        first.start();
        Stage.eventually(() -> second.getParticipants().size(), 2);
        second.start();
        Stage.eventually(() -> first.getParticipants().size(), 3);
        Stage.expect(first.getLeader().getId(), "holder");
        Stage.expect(first.hasLeadership() || second.hasLeadership(), false);

        stage.fault();
        // A latch that reconnects takes a new place in the line, so either one may win.
        Stage.eventually(() -> first.hasLeadership() != second.hasLeadership(), true);
        LeaderLatch winner = first.hasLeadership() ? first : second;
        LeaderLatch loser = winner == first ? second : first;
        Stage.eventually(() -> loser.getLeader().getId(), winner.getId());
        winner.close();
        Stage.eventually(loser::hasLeadership, true);
        loser.close();
    }

    private static void cache(Stage stage) throws Exception {
        String tree = stage.root + "/cached";
        String held = stage.root + Holder.CACHED;
        CuratorFramework client = stage.client();
        for (int number = 0; number < 7; number++) {
            client.create().creatingParentsIfNeeded().forPath(tree + "/deep/" + number);
        }
        List<String> deleted = new CopyOnWriteArrayList<>();
        try (CuratorCache cache = CuratorCache.build(client, tree)) {
            cache.listenable().addListener(CuratorCacheListener.builder()
                    .forDeletes(node -> deleted.add(node.getPath())).build());
            cache.start();
            Stage.eventually(() -> contents(cache).get(held), "alive");

            var writes = new AtomicInteger();
            stage.contend(writer -> {
                int number = writes.incrementAndGet();
                writer.setData().forPath(tree + "/deep/" + number % 7, ("" + number).getBytes());
            });
            Stage.eventually(() -> deleted, List.of(held));
            client.create().forPath(tree + "/deep/0/late");
            Map<String, String> stored = new TreeMap<>();
            readTree(client, tree, stored);
            Stage.eventually(() -> contents(cache), stored);
        }
    }

    private static void containers(Stage stage) throws Exception {
        CuratorFramework client = stage.client();
        String unused = stage.root + "/unused";
        String occupied = stage.root + "/occupied";
        client.create().withMode(CreateMode.CONTAINER).forPath(unused);
        client.create().creatingParentContainersIfNeeded().forPath(occupied + "/child");
        Stage.expect(client.checkExists().forPath(stage.root + Holder.CONTAINED) != null, true);

        stage.fault();
        Stage.eventually(() -> client.checkExists().forPath(stage.root + "/outer"), null);
        Stage.expect(client.getChildren().forPath(unused), List.of());
        Stage.expect(client.getChildren().forPath(occupied), List.of("child"));
    }

    /** Stays in a critical section for longer than a worker pauses, so that others must wait. */
    private static void visit(AtomicInteger inside) throws InterruptedException {
        Stage.expect(inside.incrementAndGet(), 1);
        Thread.sleep(50);
        inside.decrementAndGet();
    }

    private static Map<String, String> contents(CuratorCache cache) {
        Map<String, String> contents = new TreeMap<>();
        for (ChildData node : cache.stream().toList()) {
            contents.put(node.getPath(), new String(node.getData()));
        }
        return contents;
    }

    private static void readTree(CuratorFramework client, String path, Map<String, String> into)
            throws Exception {
        into.put(path, new String(client.getData().forPath(path)));
        for (String child : client.getChildren().forPath(path)) {
            readTree(client, path + "/" + child, into);
        }
    }
}
