#include "storage/update_chain.hpp"

namespace lease {

namespace {

// Returns InvalidOffsetNumber if the chain ends or leaves the page.
OffsetNumber next_version_on_page(HeapTupleHeader header, BlockNumber block, OffsetNumber offset) {
    const ItemPointerData &next = header->t_ctid;
    if ((header->t_infomask & HEAP_XMAX_INVALID) || HeapTupleHeaderIsOnlyLocked(header) ||
        HeapTupleHeaderIndicatesMovedPartitions(header) ||
        ItemPointerGetBlockNumberNoCheck(&next) != block ||
        ItemPointerGetOffsetNumberNoCheck(&next) == offset)
        return InvalidOffsetNumber;
    return ItemPointerGetOffsetNumberNoCheck(&next);
}

} // namespace

bool visible_version(Relation heap, Buffer buffer, const ItemPointerData &tid, Snapshot snapshot,
                     HeapTuple tuple) {
    const Page page = BufferGetPage(buffer);
    const BlockNumber block = ItemPointerGetBlockNumber(&tid);
    OffsetNumber offset = ItemPointerGetOffsetNumber(&tid);
    TransactionId prior_xmax = InvalidTransactionId;

    // The bound protects against a cycle on a corrupt page.
    for (int hops = 0; hops <= (int)MaxHeapTuplesPerPage; hops++) {
        if (offset < FirstOffsetNumber || offset > PageGetMaxOffsetNumber(page))
            return false;
        const ItemId item = PageGetItemId(page, offset);
        if (ItemIdIsRedirected(item)) {
            offset = (OffsetNumber)ItemIdGetRedirect(item);
            continue;
        }
        if (!ItemIdIsNormal(item))
            return false;

        tuple->t_data = (HeapTupleHeader)PageGetItem(page, item);
        tuple->t_len = ItemIdGetLength(item);
        tuple->t_tableOid = RelationGetRelid(heap);
        ItemPointerSet(&tuple->t_self, block, offset);
        // The line pointer may have been reused for an unrelated tuple.
        if (TransactionIdIsValid(prior_xmax) && HeapTupleHeaderGetXmin(tuple->t_data) != prior_xmax)
            return false;
        if (HeapTupleSatisfiesVisibility(tuple, snapshot, buffer))
            return true;

        offset = next_version_on_page(tuple->t_data, block, offset);
        if (offset == InvalidOffsetNumber)
            return false;
        prior_xmax = HeapTupleHeaderGetUpdateXid(tuple->t_data);
    }
    return false;
}

} // namespace lease
