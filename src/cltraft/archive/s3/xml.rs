//! The answers of S3 and STS. Stores differ in their namespaces and in the elements that they add or
//! leave out, so only local names count.

use super::super::target::Stored;
use roxmltree::{Document, Node};

fn parse(body: &[u8]) -> Result<Document<'_>, String> {
    let text = std::str::from_utf8(body).map_err(|why| why.to_string())?;
    Document::parse(text.trim_start()).map_err(|why| why.to_string())
}

fn text_in(node: Node<'_, '_>, name: &str) -> Option<String> {
    let element = node.descendants().find(|it| it.tag_name().name() == name)?;
    element.text().map(str::to_owned)
}

/// The text of the first element with this name.
pub(super) fn field(body: &[u8], name: &str) -> Option<String> {
    text_in(parse(body).ok()?.root(), name)
}

pub(super) struct Page {
    pub objects: Vec<Stored<String>>,
    pub is_truncated: bool,
    pub token: Option<String>,
}

pub(super) fn page(body: &[u8]) -> Result<Page, String> {
    let document = parse(body)?;
    let root = document.root_element();
    // Anything else must not pass for an empty bucket.
    if root.tag_name().name() != "ListBucketResult" {
        return Err(format!("it is <{}>", root.tag_name().name()));
    }
    let object = |node| {
        let bytes = text_in(node, "Size").and_then(|it| it.trim().parse().ok()).unwrap_or(0);
        Ok(Stored { name: text_in(node, "Key").ok_or("an object has no key")?, bytes })
    };
    let contents = root.children().filter(|it| it.tag_name().name() == "Contents");
    let token = text_in(root, "NextContinuationToken");
    Ok(Page {
        objects: contents.map(object).collect::<Result<_, String>>()?,
        is_truncated: text_in(root, "IsTruncated")
            .map_or(token.is_some(), |it| it.trim() == "true"),
        token,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listing_is_read_in_any_namespace_and_nothing_else_passes_for_one() {
        let amazon = " xmlns='http://s3.amazonaws.com/doc/2006-03-01/'";
        for namespace in ["", amazon, " xmlns='http://doc.s3.amazonaws.com/2006-03-01'"] {
            let listing = format!(
                "<?xml version='1.0'?><ListBucketResult{namespace}><IsTruncated>true</IsTruncated>\
                 <Contents><Key>a&amp;b</Key><Generation>1</Generation><Size>7</Size></Contents>\
                 </ListBucketResult>"
            );
            let page = page(listing.as_bytes()).unwrap();
            assert_eq!(page.objects, [Stored { name: "a&b".to_owned(), bytes: 7 }]);
            assert!(page.is_truncated && page.token.is_none());
        }
        for other in ["", "<html>Please log in</html>", "<ListBucketResult>"] {
            assert!(page(other.as_bytes()).is_err(), "{other}");
        }
    }
}
