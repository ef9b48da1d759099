-- Queries for Chinook, the sample database by Luis Rocha. Sums are formatted, so that both sides print them alike.
SELECT BillingCountry, count(*), format('%.2f', sum(Total)) FROM Invoice GROUP BY 1 ORDER BY 1
SELECT r.Name, count(*) n FROM Artist r JOIN Album USING (ArtistId) JOIN Track USING (AlbumId) GROUP BY r.ArtistId ORDER BY n DESC, 1 LIMIT 20
SELECT g.Name, format('%.2f', sum(l.UnitPrice * Quantity)) FROM InvoiceLine l JOIN Track USING (TrackId) JOIN Genre g USING (GenreId) GROUP BY 1 ORDER BY 1
SELECT e.LastName, m.LastName FROM Employee e LEFT JOIN Employee m ON m.EmployeeId = e.ReportsTo ORDER BY e.EmployeeId
WITH RECURSIVE below (id, depth) AS (SELECT 1, 0 UNION ALL SELECT EmployeeId, depth + 1 FROM Employee JOIN below ON ReportsTo = id) SELECT * FROM below ORDER BY 1
SELECT strftime('%Y-%m', InvoiceDate), count(*) FROM Invoice WHERE InvoiceDate >= '2011-01-01' GROUP BY 1 ORDER BY 1
SELECT CustomerId, rank() OVER (PARTITION BY BillingCountry ORDER BY round(sum(Total), 2) DESC) FROM Invoice GROUP BY 1 ORDER BY 1
SELECT Name FROM Artist WHERE ArtistId NOT IN (SELECT ArtistId FROM Album) ORDER BY 1
SELECT p.Name, count(TrackId) FROM Playlist p LEFT JOIN PlaylistTrack USING (PlaylistId) GROUP BY PlaylistId ORDER BY PlaylistId
SELECT Name, Composer FROM Track WHERE Name LIKE '%ção%' OR Composer LIKE '%mozart%' ORDER BY TrackId
SELECT FirstName || ' ' || LastName, Company, PostalCode, typeof(PostalCode) FROM Customer ORDER BY LastName, FirstName
SELECT count(*) FROM Track WHERE UnitPrice = '0.99' AND Milliseconds > (SELECT avg(Milliseconds) FROM Track)
SELECT InvoiceId FROM Invoice i WHERE abs(Total - (SELECT sum(UnitPrice) FROM InvoiceLine WHERE InvoiceId = i.InvoiceId)) < 0.001 ORDER BY 1
SELECT TrackId FROM PlaylistTrack WHERE PlaylistId = 5 INTERSECT SELECT TrackId FROM InvoiceLine ORDER BY 1
SELECT m.Name, sum(Bytes), min(t.Name), max(length(t.Name)) FROM Track t JOIN MediaType m USING (MediaTypeId) GROUP BY 1 ORDER BY 1
