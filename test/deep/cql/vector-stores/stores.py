"""Uses the vector stores of LangChain and LlamaIndex. vector-stores.js runs it.

The stores read and write at LOCAL_ONE, so a check is repeated until all replicas have caught up.
"""

import sys
import time
import zlib
from functools import cache

import numpy
from cassandra.cluster import Cluster
from langchain_community.vectorstores import Cassandra
from langchain_core.embeddings import Embeddings
from llama_index.core.schema import NodeRelationship, RelatedNodeInfo, TextNode
from llama_index.core.vector_stores import ExactMatchFilter, MetadataFilters, VectorStoreQuery
from llama_index.vector_stores.cassandra import CassandraVectorStore

DIMENSIONS = 384
PATIENCE_SECONDS = 60


@cache
def embed(text):
    """Sums a random vector for each word, so texts with common words are near each other."""
    seeds = (zlib.crc32(word.encode()) for word in text.split())
    vector = sum(numpy.random.default_rng(seed).normal(size=DIMENSIONS) for seed in seeds)
    return (vector / numpy.linalg.norm(vector)).tolist()


def text_of(n):
    return f"a{n % 7} b{n % 11} c{n % 13} d{n}"


def shelf_of(n):
    return f"shelf{n % 5}"


class WordEmbeddings(Embeddings):
    def embed_documents(self, texts):
        return [embed(text) for text in texts]

    def embed_query(self, text):
        return embed(text)


class LangChain:
    def __init__(self, session):
        self.store = Cassandra(WordEmbeddings(), session, "stores", "langchain")

    def add(self, numbers):
        metadata = [{"shelf": shelf_of(n)} for n in numbers]
        self.store.add_texts([text_of(n) for n in numbers], metadata, [str(n) for n in numbers])

    def delete(self, numbers):
        self.store.delete([str(n) for n in numbers])

    def search(self, text, shelf):
        found = self.store.similarity_search_with_score(text, 4, shelf and {"shelf": shelf})
        return [document.page_content for document, _ in found]

    def search_diverse(self, text):
        return [each.page_content for each in self.store.max_marginal_relevance_search(text, 4)]


class LlamaIndex:
    """Ten nodes form a document, which is one partition."""

    def __init__(self, session):
        self.store = CassandraVectorStore("llama", DIMENSIONS, session=session, keyspace="stores")

    def add(self, numbers):
        self.store.add([self.node_of(n) for n in numbers])

    def node_of(self, n):
        return TextNode(
            id_=str(n),
            text=text_of(n),
            embedding=embed(text_of(n)),
            metadata={"shelf": shelf_of(n)},
            relationships={NodeRelationship.SOURCE: RelatedNodeInfo(node_id=str(n // 10))},
        )

    def delete(self, numbers):
        for document in {n // 10 for n in numbers}:
            self.store.delete(str(document))

    def search(self, text, shelf, mode="default"):
        filters = shelf and MetadataFilters(filters=[ExactMatchFilter(key="shelf", value=shelf)])
        query = VectorStoreQuery(embed(text), similarity_top_k=4, filters=filters, mode=mode)
        return [node.text for node in self.store.query(query).nodes]

    def search_diverse(self, text):
        return self.search(text, None, "mmr")


def check(store, live):
    for text in map(text_of, range(5, 900, 100)):
        ranked = sorted(live, key=lambda n: -numpy.dot(embed(text), embed(text_of(n))))
        for shelf in (None, "shelf2"):
            expected = [text_of(n) for n in ranked if shelf in (None, shelf_of(n))][:4]
            found = store.search(text, shelf)
            assert found == expected, (text, shelf, found, expected)
        assert text_of(ranked[0]) in store.search_diverse(text)


def check_soon(store, live):
    deadline = time.monotonic() + PATIENCE_SECONDS
    while time.monotonic() < deadline:
        try:
            return check(store, live)
        except AssertionError:
            time.sleep(1)
    return check(store, live)


def main(port, *hosts):
    cluster = Cluster(hosts, int(port))
    session = cluster.connect()
    replication = {"class": "SimpleStrategy", "replication_factor": 3}
    session.execute(f"CREATE KEYSPACE stores WITH replication = {replication}")
    stores = [LangChain(session), LlamaIndex(session)]
    live = set()
    for step, event in enumerate(["start", "kill", "restart"]):
        if step > 0:
            input(f"{event}\n")
        added, deleted = range(300 * step, 300 * step + 300), range(100 * step, 100 * step + 50)
        live = live.union(added).difference(deleted)
        for store in stores:
            store.add(added)
            store.delete(deleted)
            check_soon(store, live)
            print(f"passed: {type(store).__name__} adds, deletes and searches after the {event}")
    stores[0].store.clear()
    assert stores[0].search("a1", None) == []
    print("passed: LangChain clears its store")
    cluster.shutdown()


main(*sys.argv[1:])
