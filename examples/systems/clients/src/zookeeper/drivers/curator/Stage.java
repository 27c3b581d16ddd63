import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.Callable;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;

import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.RetryForever;

/** The clients of one case, and its place in the fault that all cases share. */
final class Stage {
    /** The time limit for anything that must happen. */
    static final int TIMEOUT_SECONDS = 60;

    /** Living clients must outlast an election on a busy machine. */
    private static final int SESSION_MS = 20_000;
    private static final int WORKERS = 3;
    /** The number of rounds that each worker completes before the fault, and again after it. */
    private static final int ROUNDS = 5;

    final String root;
    final CountDownLatch isReady = new CountDownLatch(1);
    final CountDownLatch hasFaultHappened = new CountDownLatch(1);
    private final String hosts;
    private final List<CuratorFramework> clients = new ArrayList<>();

    interface Action {
        void run() throws Exception;
    }

    interface Use<T> {
        void accept(T value) throws Exception;
    }

    Stage(String hosts, String root) {
        this.hosts = hosts;
        this.root = root;
    }

    static CuratorFramework connect(String hosts, int sessionMs) throws InterruptedException {
        var client = CuratorFrameworkFactory.newClient(
                hosts, sessionMs, sessionMs, new RetryForever(100));
        client.start();
        expect(client.blockUntilConnected(TIMEOUT_SECONDS, TimeUnit.SECONDS), true);
        return client;
    }

    static Future<?> spawn(Action action) {
        var task = new FutureTask<>(() -> {
            action.run();
            return null;
        });
        new Thread(task).start();
        return task;
    }

    static void expect(Object found, Object expected) {
        if (!Objects.equals(found, expected)) {
            throw new AssertionError("expected " + expected + "\nfound    " + found);
        }
    }

    static void eventually(Callable<Object> observe, Object expected) throws Exception {
        long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(TIMEOUT_SECONDS);
        Object found = observe.call();
        while (!Objects.equals(found, expected) && System.nanoTime() - deadline < 0) {
            Thread.sleep(50);
            found = observe.call();
        }
        expect(found, expected);
    }

    void play(Use<Stage> check) throws Exception {
        try {
            check.accept(this);
        } finally {
            isReady.countDown();
            clients.forEach(CuratorFramework::close);
        }
    }

    CuratorFramework client() throws InterruptedException {
        CuratorFramework client = connect(hosts, SESSION_MS);
        clients.add(client);
        return client;
    }

    /** Waits until the holder is dead, and in a run with failover also the leader. */
    void fault() throws InterruptedException {
        isReady.countDown();
        hasFaultHappened.await();
    }

    /** Repeats `work` with several clients before, during and after the fault. */
    void contend(Use<CuratorFramework> work) throws Exception {
        var isOver = new AtomicBoolean();
        List<Worker> workers = new ArrayList<>();
        try {
            for (int number = 0; number < WORKERS; number++) {
                CuratorFramework client = client();
                var rounds = new AtomicInteger();
                workers.add(new Worker(rounds, spawn(() -> {
                    while (!isOver.get()) {
                        work.accept(client);
                        rounds.incrementAndGet();
                        Thread.sleep(20);
                    }
                })));
            }
            waitForRounds(workers);
            fault();
            waitForRounds(workers);
        } finally {
            isOver.set(true);
        }
        for (Worker worker : workers) {
            worker.result().get(TIMEOUT_SECONDS, TimeUnit.SECONDS);
        }
    }

    private static void waitForRounds(List<Worker> workers) throws Exception {
        for (Worker worker : workers) {
            int goal = worker.rounds().get() + ROUNDS;
            eventually(() -> worker.rounds().get() >= goal || worker.result().isDone(), true);
        }
    }

    private record Worker(AtomicInteger rounds, Future<?> result) {}
}
